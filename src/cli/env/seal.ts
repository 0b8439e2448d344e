import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { allowedNames, checkNames, checkValues } from '../../lib/crypto/sealed-env/allowed-envs.ts';
import { sealVariables } from '../../client/seal-env.ts';
import { decodeEnvelope, MAX_ENVELOPE_BYTES } from '../../lib/crypto/sealed-env/envelope.ts';
import type { Variables } from '../../lib/crypto/sealed-env/variables.ts';
import { dotenvEntries } from '../../lib/encoding/dotenv.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { FormatError, readOrThrow, tryRead } from '../../lib/errors/format-error.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { readWholeFileSync } from '../../lib/files/read-file.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { type CommandIo, readInput } from '../command-io.ts';
import type { CommandResult } from '../command-result.ts';
import { developmentSystem, inDevelopmentShell, nearestFleetFile } from '../shared/development/system-file.ts';
import { latin1 } from '../../lib/encoding/bytes.ts';
import { interpolate, MissingVariable } from '../shared/compose/template.ts';
import { eachText } from '../shared/compose/tree.ts';
import { composeInside } from '../shared/compose/docker-compose.ts';
import { appIdOf } from '../shared/project/id-of-file.ts';
import { readPrevious } from '../shared/project/manifest.ts';
import { APP_COMPOSE, readAppCompose, readExpectIn } from '../shared/project/project.ts';
import { readSettings, SETTINGS } from '../shared/project/settings.ts';
import { isDevelopmentRoot, siteOf, visibleRoots } from '../shared/project/site.ts';
import { type DevelopmentRoots, isPending, leakedPinWarning, rootsOfFleet } from '../shared/development/roots.ts';
import { attempt } from '../attempt.ts';
import { listed } from '../shared/compose/warnings/application.ts';
import { replaceUserFile } from '../replace-file.ts';
import { readNamed } from '../run-command.ts';
import { checkEntrySize } from '../run/entry-size.ts';
import { keptFileWarnings } from './kept-files.ts';
import { valueWarnings } from './value-warnings.ts';
import { initCommandFor, otherAgentAdvice, otherSystemAdvice, sourceIn } from '../shared/project/development-advice.ts';

export interface SealOptions {
  readonly kmsUrl?: string;
  readonly compose: string;
  readonly appId?: string;
  readonly legacy: boolean;
  readonly output?: string;
}

const NO_URL = `--kms-url is missing, and ${SETTINGS} has no kms_url under [production]`;

export async function sealFile(file: string, options: SealOptions, io: CommandIo): Promise<CommandResult> {
  const hostFile = options.legacy ? '.encrypted-env' : '.sealed-env';
  const { legacy, output = hostFile } = options;
  if (basename(output) === (legacy ? '.sealed-env' : '.encrypted-env'))
    throw new CommandError(
      'USAGE',
      `a machine could not open this format under the name ${basename(output)}: name it ${hostFile}, or ${legacy ? 'remove' : 'add'} --legacy`,
    );
  const compose = readAppCompose(options.compose);
  const root = pinnedRoot(compose, options.compose);
  const warnings: string[] = [];
  const warn = (line: string): void => void warnings.push(line);
  const appId = options.appId ?? appIdOf(options.compose, compose, warn);
  const bytes = await readInput(file, io);
  const entries = readNamed(file, () => dotenvEntries(bytes));
  const variables = new Map(entries.map(({ name, value }) => [name, value]));
  if (variables.size === 0) throw new CommandError('USAGE', `${file} sets no variable`);
  for (const [name, value] of variables) checkEntrySize(name, value);
  // With `init -o`, the settings stay in the project's folder.
  const project = [dirname(options.compose), '.'].find((folder) => existsSync(join(folder, SETTINGS)));
  readOrThrow(
    () => checkNames(variables, compose.allowedEnvs),
    (reason) =>
      new CommandError(
        'REFUSED',
        `${file} ${reason}. For a container, add the name under environment in the Compose file. For the pre-launch script alone, add it to allowed_envs in ${SETTINGS}. Then run \`dstack init --force\``,
      ),
  );
  readOrThrow(
    () => checkValues(variables, compose.allowedEnvs),
    (reason) => new CommandError('REFUSED', `${file} ${reason}`),
  );
  checkReplaceable(output);
  const isMisplaced = replacesProduction(output, root);
  const misplaced = `${output} lies beside the ${APP_COMPOSE} of production`;
  if (isMisplaced && options.output === undefined)
    throw new CommandError('REFUSED', `${misplaced}: give another --output for dstack dev`);
  const step = `run \`${initCommandFor(dirname(options.compose))}\`, and seal new secrets`;
  const ofFleet = fleetRootsAbove(options.compose);
  const aboutLeak =
    leakedPinWarning(visibleRoots(), root, step) ??
    (ofFleet && leakedPinWarning(ofFleet, root, 'make a new version, and seal new secrets for that'));
  if (aboutLeak !== null) throw new CommandError('REFUSED', `${options.compose} ${aboutLeak}`);
  const { url, isGuess } =
    options.kmsUrl === undefined ? kmsUrlOf(root, project) : { url: options.kmsUrl, isGuess: false };
  const sealed = await sealVariables(variables, { url, root, appId, legacy }, warn).catch((error: unknown) => {
    if (!(error instanceof KmsClientError)) throw error;
    if ([visibleRoots(), ofFleet].some((roots) => roots !== null && isPending(roots, root)))
      throw new CommandError(
        'REFUSED',
        `${options.compose} pins a root that is not active yet. Activate it, and seal again`,
      );
    const advice = options.kmsUrl === undefined ? otherSystemAdvice(dirname(options.compose)) : null;
    if (advice !== null) throw new CommandError('REFUSED', advice);
    if (!isGuess || error.code !== 'KMS_NOT_TRUSTED') throw error;
    throw new CommandError(
      'REFUSED',
      `${NO_URL}. ${options.compose} does not pin the KMS of \`dstack dev\`: ${messageChain(error)}`,
    );
  });
  const isResealed = existsSync(output);
  await replaceUserFile(output, sealed);

  const names = [...variables.keys()];
  const unset = allowedNames(compose.allowedEnvs).filter((name) => !variables.has(name));
  const empty = names.filter((name) => variables.get(name) === '');
  warnings.push(...valueWarnings(entries, decodeText(bytes)), ...missingWarnings(compose, variables));
  if (isResealed) warnings.push(...keptFileWarnings(compose, variables));
  if (isMisplaced && basename(output) === hostFile) warnings.push(`${misplaced}, and now opens only in dstack dev`);
  if (legacy && existsSync(join(dirname(output), '.sealed-env')) && basename(output) === hostFile)
    warnings.push('an earlier .sealed-env lies beside it, and a machine that gets both opens only that one');
  const beside = join(dirname(options.compose), hostFile);
  if (options.output === undefined && resolve(beside) !== resolve(output) && existsSync(beside))
    warnings.push(`${beside} was not replaced: name it with --output if that is the file that you deploy`);
  const source = sourceIn(dirname(options.compose)) ?? options.compose;
  const advice = options.appId === undefined && isDevelopmentRoot(root) ? otherAgentAdvice(appId, source) : null;
  if (advice !== null) warnings.push(advice);
  for (const warning of warnings) io.err(printable(`warning: ${warning}`));
  return {
    text: [
      `sealed ${names.join(', ')} for application ${appId} in ${output}`,
      legacy
        ? `the host needs it as ${hostFile}, which every version of dstack opens unless a .sealed-env lies beside it`
        : `the host needs it as ${hostFile}, which upstream dstack 0.6.4 and later open; for an older OS image, seal with --legacy`,
      ...(unset.length > 0 ? [`allowed but not set: ${unset.join(', ')}`] : []),
      ...(empty.length > 0 ? [`empty: ${empty.join(', ')}`] : []),
    ],
    json: { appId, names, output, hostFile, unset, empty, warnings },
  };
}

/** A damaged folder stops nothing, since the KMS is asked too. */
function fleetRootsAbove(compose: string): DevelopmentRoots | null {
  const file = nearestFleetFile(dirname(resolve(compose)));
  return file === null ? null : attempt(() => rootsOfFleet(dirname(file)));
}

function pinnedRoot({ keyProvider, keyProviderId }: AppCompose, path: string): string {
  if (keyProvider !== 'kms')
    throw new CommandError('USAGE', `${path} has the key provider ${keyProvider}, but only a KMS has a key to seal to`);
  if (keyProviderId.length === 0)
    throw new CommandError('USAGE', `${path} pins no KMS in key_provider_id, so no public key can be verified`);
  return hex(keyProviderId);
}

/** The pin decides between development and production, not the shell. */
function kmsUrlOf(root: string, project: string | undefined): { url: string; isGuess: boolean } {
  const isDevelopment = inDevelopmentShell() && isDevelopmentRoot(root);
  const remembered = isDevelopment || project === undefined ? undefined : readSettings(project).production.kms_url;
  if (remembered !== undefined) return { url: remembered, isGuess: false };
  if (inDevelopmentShell()) return { url: developmentSystem().kmsUrl, isGuess: !isDevelopment };
  throw new CommandError('USAGE', `${NO_URL}. To use \`dstack dev\` instead, run: eval "$(dstack dev env)"`);
}

/** Variables such as `${NAME:?}`, without which Compose starts nothing. */
function missingWarnings(compose: AppCompose, variables: Variables): string[] {
  const missing = new Set<string>();
  eachText(composeInside(compose.text)?.document, (text) => {
    const result = tryRead(() => interpolate(text, (name) => variables.get(name)?.slice(0, 1)));
    if (result instanceof MissingVariable) missing.add(result.variable);
  });
  return missing.size === 0
    ? []
    : [`the Compose file demands a value of ${listed(missing, 32)}, and starts nothing without`];
}

/** A slip in `--output` must not destroy the only readable copy of the secrets. */
function checkReplaceable(path: string): void {
  if (path === '-') throw new CommandError('USAGE', '--output must name a file');
  if (!existsSync(path)) return;
  const content = readWholeFileSync(path, MAX_ENVELOPE_BYTES);
  const text = tryRead(() => decodeText(content));
  // A file of secrets that is not UTF-8 would pass for the binary format, but random bytes spell no assignment.
  const isDotenv =
    typeof text === 'string'
      ? /^[\w ]+=/m.test(text)
      : /\w=[ -~]{12}|\w{4}=[ -~]{6}|\w{9} ?=/.test(latin1(content).replaceAll('\0', ''));
  if (isDotenv || (content.length > 0 && tryRead(() => decodeEnvelope(content)) instanceof FormatError))
    throw new CommandError(
      'REFUSED',
      `${path} exists and is no sealed environment: give another --output, or rename that file`,
    );
}

/** True if a file sealed for `dstack dev` would replace the one for production. */
function replacesProduction(output: string, root: string): boolean {
  const folder = dirname(output);
  if (!existsSync(output) || !existsSync(join(folder, APP_COMPOSE)) || !isDevelopmentRoot(root)) return false;
  if (hex(readAppCompose(join(folder, APP_COMPOSE)).keyProviderId) === root) return false;
  return siteOf(readPrevious(folder), readExpectIn(folder)) === 'production';
}
