// Generates the files from which `dstack-cloud` creates a machine. The project's administrators can read all of them.
import { randomBytes } from 'node:crypto';
import { sha256 } from '../../../../lib/crypto/sha256.ts';
import { hex } from '../../../../lib/encoding/hex.ts';
import { readDockerCompose } from '../../../shared/compose/docker-compose.ts';
import { GCP_PORTS } from '../../../shared/fleet-file/cloud-file.ts';
import type { FleetFile, Gcp, ReplicaEntry } from '../../../shared/fleet-file/entries.ts';
import type { MachineFacts } from '../../../shared/fleet-file/machine-settings.ts';
import { imageName, namedPath } from '../../../shared/fleet-folder/named-files.ts';
import { makeManifest } from '../../../shared/project/manifest.ts';
import { APP_COMPOSE, EXPECT, firstAppId } from '../../../shared/project/project.ts';
import { gcpImageHash, NO_ENV_FILE } from '../../folder/cloud-project.ts';
import { createMachineFolder, jsonText, type Machine } from '../../folder/machines.ts';
import { refused } from '../../run.ts';
import { composeFile, diskSize } from '../machine-files.ts';
import { inputsOf } from '../machines.ts';
import { bucketOf, NETWORK, TAGS } from './project.ts';

export const KEY_CHARACTERS = 'A-Za-z0-9_~=.+/-';

/** The names of the variables with the providers' API keys. */
export function keyVariablesOf({ config: { authApi } }: FleetFile): string[] {
  const keys = authApi.type === 'chain' ? [...authApi.providerKeys.values()] : [];
  return [...new Set(keys.flatMap(({ source }) => ('variable' in source ? [source.variable] : [])))];
}

/** The keys come in .user-config, which is not measured. So only these names, and only a key's characters, reach Compose. */
export const keysScript = (names: readonly string[]): string => `#!/bin/sh
for name in ${names.join(' ')}; do
  value=$(jq -r --arg name "$name" '.[$name] // ""' /dstack/.host-shared/.user-config | tr -cd '${KEY_CHARACTERS}')
  printf "%s='%s'\\n" "$name" "$value"
done >.env
`;

/** The folder of the OS image for this replica, or for workloads. */
export function imageFolderOf({ directory, replicas }: FleetFile, name?: string): string {
  const entry = replicas.find((one) => one.name === name) ?? replicas.find(({ zone }) => zone !== undefined);
  if (entry?.shape.os_image === undefined)
    throw refused('the fleet file has no replica with a zone and machine.os_image');
  return namedPath(directory, entry.shape.os_image);
}

interface Project {
  readonly name: string;
  readonly zone: string;
  readonly appId: string;
  readonly imageFolder: string;
  readonly keyProvider: 'kms' | 'tpm';
}

/** The text of app.json. @param placement further members of its `gcp_config` */
export function projectText(
  gcp: Gcp,
  { name, zone, appId, imageFolder, keyProvider }: Project,
  placement = {},
): string {
  return jsonText({
    name,
    os_image: imageName(imageFolder),
    platform: 'gcp',
    gcp_config: { project: gcp.project, zone, instance_name: name, bucket: `gs://${bucketOf(gcp)}`, ...placement },
    app_compose_file: APP_COMPOSE,
    env_file: NO_ENV_FILE,
    app_id: appId,
    instance_id_seed: hex(randomBytes(20)),
    key_provider: keyProvider,
    gateway_enabled: false,
  });
}

/** Its measurement is null until the running machine is verified. Its own name makes its compose hash unique. */
export function describeOnGcp(fleet: FleetFile, gcp: Gcp, entry: ReplicaEntry, facts: MachineFacts): Promise<Machine> {
  const { name, zone = '' } = entry;
  const imageFolder = imageFolderOf(fleet, name);
  if (/-dev\b/.test(imageName(imageFolder)))
    throw refused('machine.os_image is a development image, which lets others log in. Use a production image');
  const osImage = gcpImageHash(imageFolder);
  const variables = keyVariablesOf(fleet);
  return createMachineFolder(fleet, entry, async ({ write }) => {
    const compose = composeFile(fleet, entry, facts, GCP_PORTS, variables);
    const script = variables.length === 0 ? {} : { pre_launch_script: keysScript(variables) };
    const { text } = makeManifest(
      // The script sets these variables, and no sealed environment may.
      { ...readDockerCompose(Buffer.from(compose)), variables: [] },
      { members: { no_instance_id: true, secure_time: true, storage_fs: 'ext4', ...script } },
      null,
      { keyProvider: 'tpm', kmsRoot: null },
    );
    const composeHash = hex(sha256(text));
    const project = { name, zone, appId: firstAppId(composeHash), imageFolder, keyProvider: 'tpm' } as const;
    const placement = { network: NETWORK, tags: [TAGS.replica], data_size: diskSize(entry) };
    const expected = {
      composeHashes: [composeHash],
      osImages: [osImage],
      platforms: ['gcp-tdx'],
      gcpProjects: [gcp.number],
    };
    await write('docker-compose.yaml', compose);
    await write(APP_COMPOSE, text);
    await write('app.json', projectText(gcp, project, placement));
    await write(EXPECT, jsonText({ version: 1, ...expected }));
    const { tokenHash, expectedRoot } = facts;
    const inputs = inputsOf(fleet, entry);
    return {
      isAdopted: false,
      measurement: null,
      osImage,
      zone,
      tokenHash,
      expectedRoot,
      inputs,
      hasSafeDefaults: true,
    };
  });
}
