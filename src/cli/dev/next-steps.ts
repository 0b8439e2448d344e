import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { shellWord } from '../shell-word.ts';
import type { PolicyParts } from '../../kms/policy/file/policy-format.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { System } from './bring-up.ts';
import { curlOptionsFile } from './clients.ts';
import type { Rehearsal } from './containers/compose-project.ts';
import { ACCEPTED, expectFileOf } from './expectations.ts';
import { imageOf } from './platforms.ts';
import type { Refusal } from './responses.ts';
import { developmentRoots, hasLeaked } from '../shared/development/roots.ts';
import { environmentFile, typed } from './shell.ts';
import { agentAddress, type Application, type Workspace } from './workspace.ts';

const USUAL_SOCKET = '/var/run/dstack.sock';
const NO_ATTESTATION =
  'The agent of a stock OS image serves no /attestation. The service dstack-agent does: see docs/guides/agent-container.md.';

function verifyCommand({ platform }: Workspace, address: string, expectFile: string): string {
  const accept = ACCEPTED[platform] === undefined ? '' : ` --accept ${ACCEPTED[platform].join()}`;
  return `  dstack verify https://${address}${accept} --expect ${expectFile} --dev`;
}

/**
 * Commands for a new user to try next. They work as printed and in this order, in any folder. Links are plain HTTP,
 * since no browser knows the KMS's root.
 */
export function newcomerLines(
  { agentSocket, kmsUrl, chainUrl, appId }: System,
  workspace: Workspace,
  startsAnew: boolean,
): string[] {
  const { directory, paths, agentPort, kmsPort } = workspace;
  const sudo = process.getuid?.() === 0 ? '' : 'sudo ';
  return [
    '',
    `Get a key of your application. The same name gives the same key${startsAnew ? '' : ', after a restart too'}:`,
    `  curl --unix-socket ${typed(agentSocket)} 'http://localhost/GetKey?path=my-api-key'`,
    '',
    'Set up a shell for the command line and the SDKs, then look around:',
    `  . ${typed(environmentFile(directory))}`,
    '  dstack key get my-api-key',
    '  dstack info',
    ...(chainUrl === undefined ? [] : [`  dstack chain check --config ${typed(paths.kmsConfig)} --app-id ${appId}`]),
    verifyCommand(workspace, agentAddress(workspace), typed(expectFileOf(workspace))),
    `  curl -K ${typed(curlOptionsFile(workspace, 'app'))} '${kmsUrl}/prpc/getKey?json' -d '{"name":"my-api-key"}'`,
    `The KMS is on port ${kmsPort}, and the guest agent has a page at http://127.0.0.1:${agentPort}/`,
    `For programs that expect ${USUAL_SOCKET}: ${sudo}ln -s ${typed(agentSocket)} ${USUAL_SOCKET}`,
  ];
}

/** The same with `--replicas`. */
export function fleetLines({ directory }: Workspace): string[] {
  return [
    '',
    'In a second terminal:',
    `  cd ${typed(directory)} && . ./env`,
    '  dstack fleet backup',
    '  dstack fleet status',
    '',
    'This terminal is the host: it boots each machine that `dstack fleet` describes, and stops each retired one.',
  ];
}

/** The same with `--compose`. @param address `host:port` of the agent that serves `/attestation`; null if none does */
export function composeLines(
  workspace: Workspace,
  [file = '']: readonly string[],
  rehearsal: Rehearsal | undefined,
  address: string | null,
): string[] {
  const { platform, directory, kmsPort } = workspace;
  // An enclave measures its image, and nothing else that `dstack init` expects.
  const expectFile = platform === 'nitro' ? typed(expectFileOf(workspace)) : 'expect.json';
  const secrets = rehearsal?.secretsFile === undefined ? secretsBeside(file) : undefined;
  const run = `  dstack run --key MY_KEY=my-key${secrets === undefined ? '' : ' --sealed-env .sealed-env'} -- printenv MY_KEY`;
  return [
    '',
    'In a second terminal, beside the Compose file:',
    `  . ${typed(environmentFile(directory))}`,
    '  dstack init',
    ...(secrets === undefined ? [] : [`  dstack env seal ${secrets}`]),
    ...(rehearsal === undefined ? [run] : []),
    ...(address === null ? [] : [verifyCommand(workspace, address, expectFile)]),
    '',
    ...(address === null ? [NO_ATTESTATION] : []),
    rehearsal === undefined
      ? 'No containers are started without --up. Saving a file restarts its agent, with the same application id and keys.'
      : 'Saving a Compose file or its secrets boots its application again, with the same id, keys and volumes.',
    `The KMS is on port ${kmsPort}.`,
  ];
}

/** For an application without keys. It advises to allow a version only where the policy file is seen to lack it. */
export async function stepToKeys(
  workspace: Workspace,
  { appId, composeHash, compose }: Application & { readonly compose?: AppCompose },
  { kmsCode }: Refusal,
): Promise<string> {
  const { paths, chain } = workspace;
  const hash = imageOf(workspace).composeHash ?? composeHash;
  // A new version with the same pin would get no keys either.
  if (compose !== undefined && hasLeaked(developmentRoots(workspace.directory), hex(compose.keyProviderId)))
    return 'It pins a root that has leaked. Give it the new root, as the warning above says.';
  const { loadPolicy } = await import('../policy/edit.ts');
  const { practiceDatabase } = await import('./practice-database.ts');
  let policy: string;
  let parts: PolicyParts | null;
  try {
    policy = practiceDatabase(workspace) ?? paths.policy;
    parts = chain === undefined ? (await loadPolicy(policy)).review().parts : null;
  } catch (error) {
    // The user may be editing the file, which must not end the system.
    return `Repair the policy file first: ${messageChain(error)}`;
  }
  // A fleet has no kms.toml.
  const config = existsSync(paths.kmsConfig) ? `--config ${typed(paths.kmsConfig)}` : null;
  if (kmsCode === 'INTERNAL_ERROR' && config !== null)
    return `See why the KMS cannot decide:\n  dstack kms check ${config}`;
  const apps = parts?.apps ?? null;
  const entry = apps?.get(appId);
  const leakedOfApp = typeof entry === 'object' ? (entry.leak?.composeHashes ?? []) : [];
  if (leakedOfApp.includes(hash) || parts?.general?.leakedComposeHashes.includes(hash) === true)
    return 'This version had keys that leaked. Change the application, so that its compose hash is new.';
  if (apps !== null && (typeof entry === 'object' ? !entry.composeHashes.includes(hash) : entry === undefined))
    return `The policy lacks this version. Allow it, and wait up to a minute:\n  dstack policy allow --app-id ${appId} --compose-hash ${hash} --policy ${policy === paths.policy ? typed(policy) : shellWord(policy)}`;
  return config === null
    ? 'Its refusal above names the cause.'
    : `See every reason for which the KMS has refused it:\n  dstack kms refused ${config}`;
}

/** Other names, such as `prod.env`, may hold real secrets, which a simulated KMS does not protect. */
function secretsBeside(composeFile: string): string | undefined {
  return ['.env', 'example.env'].find((name) => existsSync(join(dirname(composeFile), name)));
}
