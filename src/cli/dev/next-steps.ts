import type { System } from './bring-up.js';
import type { Rehearsal } from './containers/compose-project.js';
import { type DevelopmentPlatform, MACHINE_KINDS } from './platforms.js';
import { environmentFile, typed } from './shell.js';
import type { Workspace } from './workspace.js';

/** Simulated SEV-SNP has neither a minimum firmware nor a revocation list. No NitroTPM shows that debugging is off. */
const ACCEPTED: Partial<Record<DevelopmentPlatform, string>> = {
  'sev-snp': 'unchecked-firmware,unchecked-revocation',
  'nitro-tpm': 'nitro-tpm',
};

const strictOn = (platform: DevelopmentPlatform): string =>
  platform in ACCEPTED ? `--strict --accept ${ACCEPTED[platform]}` : '--strict';

/** Commands for a new user to try next. They work as printed and in this order, in any folder. */
export function newcomerLines(
  { agentSocket, agentUrl, kmsUrl, kmsCa, clients, chainUrl, appId, osImage }: System,
  { platform, gpus, directory, paths, image }: Workspace,
  logFile: string,
): readonly string[] {
  const { composeHash } = MACHINE_KINDS[platform].image(image);
  // An enclave measures its image, and no compose file.
  const expected = composeHash === null ? ` --compose ${typed(paths.compose)}` : '';
  const withGpus = gpus > 0 ? ` --gpus ${gpus}` : '';
  const client = `--cacert ${typed(kmsCa)} --cert ${typed(clients.app.cert)} --key ${typed(clients.app.key)}`;
  const simulated = `--agent ${typed(agentSocket)} --collateral ${typed(paths.collateral)} --insecure-tdx-root ${typed(paths.rootCa.tdx)}`;
  return [
    '',
    'Get a key of your application. The same name gives the same key, after a restart too:',
    `  curl --unix-socket ${typed(agentSocket)} http://localhost/GetKey -d '{"path":"my-api-key"}'`,
    '',
    'Set up a shell for the command line and the SDKs, then look around:',
    `  . ${typed(environmentFile(directory))}`,
    '  dstack key get my-api-key',
    '  dstack info',
    ...(chainUrl === undefined ? [] : [`  dstack chain check --config ${typed(paths.kmsConfig)} --app-id ${appId}`]),
    `  dstack verify ${agentUrl} ${strictOn(platform)} --dev${expected} --os-image ${osImage}${withGpus}`,
    `  curl ${client} '${kmsUrl}/prpc/GetKey?json' -d '{"name":"my-api-key"}'`,
    `  dstack get-key my-api-key --json -k ${kmsUrl} --root-ca ${typed(kmsCa)} ${simulated}`,
    '',
    `Pages for a browser: the application at ${agentUrl}/, the KMS at ${kmsUrl}/ (CA: ${typed(kmsCa)}).`,
    `Logs are in ${typed(logFile)}. Ctrl-C stops the system; its keys stay in ${typed(directory)}.`,
  ];
}

/** The same with `--compose`. */
export function composeLines(
  { kmsUrl, kmsCa, osImage }: System,
  { platform, directory, agentPort }: Workspace,
  logFile: string,
  rehearsal: Rehearsal | undefined,
): readonly string[] {
  const run = '  dstack run --key MY_KEY=my-key --sealed-env .sealed-env -- <your program>';
  // An enclave measures its image, and nothing else that `dstack init` expects.
  const expected = platform === 'nitro' ? `--os-image ${osImage}` : '--expect expect.json';
  return [
    '',
    'In a second terminal, beside the Compose file:',
    `  . ${typed(environmentFile(directory))}`,
    '  dstack init',
    ...(rehearsal?.secretsFile === undefined ? ['  dstack env seal .env'] : []),
    ...(rehearsal === undefined ? [run] : []),
    `  dstack verify https://127.0.0.1:${agentPort} ${strictOn(platform)} ${expected} --dev`,
    '',
    rehearsal === undefined
      ? 'No containers are started without --up. Saving a file restarts its agent, with the same application id and keys.'
      : 'Saving a Compose file or its secrets boots its application again, with the same id, keys and volumes.',
    `The KMS is at ${kmsUrl} (CA: ${typed(kmsCa)}).`,
    `Logs are in ${typed(logFile)}. Ctrl-C stops the system; its keys stay in ${typed(directory)}.`,
  ];
}
