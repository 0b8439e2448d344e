// Generates the files from which a host starts a replica. The host can read all of them.
import { stringify as toToml } from 'smol-toml';
import { stringify as toYaml } from 'yaml';
import { readConfiguredText } from '../../../lib/config/load-file.ts';
import { parseKmsConfig } from '../../../kms/config/kms-config.ts';
import { refuseRelatedCas } from '../../related-cas.ts';
import { isProcessorProvider } from '../../shared/fleet-file/fleet-schema.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';
import { readDockerCompose } from '../../shared/compose/docker-compose.ts';
import { makeManifest } from '../../shared/project/manifest.ts';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { portOf } from '../../shared/fleet-file/fleet-schema.ts';
import { imageName, namedPath } from '../../shared/fleet-folder/named-files.ts';
import {
  COPIED_FILES,
  DISK,
  type MachineFacts,
  machineSettings,
  PORTS,
  withPaths,
} from '../../shared/fleet-file/machine-settings.ts';

export const CONFIG_FOLDER = '/etc/kms';
const EXTRA_CA = 'extra-ca.pem';
const HEADER = `# Written by dstack fleet apply. All of this text is measured, and the key of the machine's disk depends on it.
# Never edit it: change fleet.toml, and add a new replica.
`;

/**
 * Reads a file of the workstation that is copied into a machine's Compose file. Its line ends become LF, so that the
 * measurement does not depend on the workstation's system.
 */
export const readCopied = (path: string): string => readConfiguredText(path, 128 * 1024).replaceAll('\r\n', '\n');

/** The size of the replica's disk in GB, which is the VMM's unit. */
export const diskSize = ({ shape }: ReplicaEntry): number =>
  shape.disk === undefined ? 20 : Math.ceil(shape.disk / 1024);

/**
 * The files that a host needs to start this replica, by name.
 * @param pinsProvider true if its boot must accept only the `key_provider` of its shape
 * @param salt changes the machine's measurement, and nothing else
 * @throws ConfigError, FormatError
 */
export function machineFiles(
  fleet: FleetFile,
  entry: ReplicaEntry,
  facts: MachineFacts,
  pinsProvider: boolean,
  salt?: string,
) {
  const { name, url, admin, shape } = entry;
  const providerPin = pinsProvider ? { key_provider_id: String(shape.key_provider) } : {};
  // Guests take a missing member for true, and with that an SEV-SNP guest needs Secure TSC.
  const secureTime = shape.secure_time ?? shape.key_provider !== 'sev-snp';
  const compose = composeFile(fleet, entry, facts);
  const { text } = makeManifest(
    readDockerCompose(Buffer.from(compose)),
    // The audit log reserves room on the disk, which ZFS does not honour.
    {
      members: { no_instance_id: true, storage_fs: 'ext4', ...providerPin, ...(!secureTime && { secure_time: false }) },
    },
    null,
    { keyProvider: isProcessorProvider(shape.key_provider) ? shape.key_provider : 'local', kmsRoot: null },
    salt,
  );
  const portForwarding = (address: string | null, port: number): object[] =>
    address === null ? [] : [{ protocol: 'tcp', host_address: '0.0.0.0', host_port: portOf(address), vm_port: port }];
  const vm = {
    name,
    image: imageName(shape.os_image ?? 'simulated'),
    vcpu: shape.cpus,
    memory: shape.memory,
    disk_size: diskSize(entry),
    ports: [...portForwarding(url, PORTS.main), ...portForwarding(admin, PORTS.admin)],
    compose_file: text,
  };
  return { 'docker-compose.yaml': compose, 'app-compose.json': text, 'vm.json': `${JSON.stringify(vm, null, 2)}\n` };
}

/**
 * The files that the KMS's container gets in /etc/kms, by name: its kms.toml, a copy of each file of the workstation
 * that the settings name, and the extra CA if there is one.
 */
function configFiles(fleet: FleetFile, entry: ReplicaEntry, facts: MachineFacts): Record<string, string> {
  const urlsOf = ({ url, admin }: ReplicaEntry): string[] => (admin === null ? [url] : [url, admin]);
  const place = {
    ...facts,
    ownUrls: urlsOf(entry),
    otherUrls: fleet.replicas.flatMap(urlsOf),
    simulator: fleet.isSimulated ? fleet.directory : null,
  };
  // This only checks the settings, while their paths are still those of the workstation.
  const source = 'its kms.toml';
  refuseRelatedCas(parseKmsConfig(machineSettings(fleet.settings, place), source), source);
  const files: Record<string, string> = {};
  const settingsWithGuestPaths = withPaths(fleet.settings, Object.keys(COPIED_FILES), (path, key) => {
    files[String(COPIED_FILES[key])] = readCopied(path);
    return `${CONFIG_FOLDER}/${COPIED_FILES[key]}`;
  });
  if (entry.shape.extra_ca !== undefined)
    files[EXTRA_CA] = certificatesIn(namedPath(fleet.directory, entry.shape.extra_ca));
  return { 'kms.toml': toToml(machineSettings(settingsWithGuestPaths, place)), ...files };
}

/** Takes only the certificates from a PEM file. The file may hold a private key too, which must not reach the host. */
function certificatesIn(path: string): string {
  const blocks = readCopied(path).match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (blocks === null) throw new FormatError(`${path} has no certificate in PEM`);
  return `${blocks.join('\n')}\n`;
}

/**
 * The text of a replica's Compose file, with its configuration files embedded. The service is that of
 * deploy/kms/docker-compose.yaml, whose comments give the reasons for its options.
 * @param published the machine's own ports
 * @param variables those that the service takes from the machine
 */
export function composeFile(
  fleet: FleetFile,
  entry: ReplicaEntry,
  facts: MachineFacts,
  published: Readonly<Record<keyof typeof PORTS, number>> = PORTS,
  variables: readonly string[] = [],
): string {
  const files = configFiles(fleet, entry, facts);
  const environment = {
    ...Object.fromEntries(variables.map((name) => [name, null])),
    ...(EXTRA_CA in files && { NODE_EXTRA_CA_CERTS: `${CONFIG_FOLDER}/${EXTRA_CA}` }),
  };
  const kms = {
    image: entry.shape.image,
    restart: 'always',
    ports: [`${published.main}:${PORTS.main}`, `${published.admin}:${PORTS.admin}`],
    volumes: ['/var/run/dstack.sock:/var/run/dstack.sock', `keys:${DISK}`],
    configs: Object.keys(files).map((source) => ({ source, target: `${CONFIG_FOLDER}/${source}` })),
    ...(Object.keys(environment).length > 0 && { environment }),
    cap_drop: ['ALL'],
    security_opt: ['no-new-privileges:true'],
    mem_limit: '1g',
    logging: { driver: 'json-file', options: { 'max-size': '50m', 'max-file': '4' } },
  };
  // Compose would take a single $ for a variable.
  const configs = Object.entries(files).map(([name, text]) => [name, { content: text.split('$').join('$$') }]);
  const document = { services: { kms }, volumes: { keys: {} }, configs: Object.fromEntries(configs) };
  return HEADER + toYaml(document, { lineWidth: 0 });
}
