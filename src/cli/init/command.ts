import { existsSync, mkdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isKnownProvider, sealsDisk } from '../../attestation/key-providers.ts';
import type { ExpectFile } from '../../attestation/verdict/expect-file.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { tryRead } from '../../lib/errors/format-error.ts';
import { type CommandIo, readInput } from '../command-io.ts';
import type { CommandResult } from '../command-result.ts';
import { hasLeaked, isPending, leakedPinWarning } from '../shared/development/roots.ts';
import { replaceUserFile } from '../replace-file.ts';
import { readNamed } from '../run-command.ts';
import { table } from '../table.ts';
import type { Holders } from './agent-rights.ts';
import { checkAgentService } from './agent-service.ts';
import { manifestChanges, memberChanges } from './changes.ts';
import { filesLeftOut, usualComposeFile } from '../shared/compose/compose-files.ts';
import { readDockerCompose } from '../shared/compose/docker-compose.ts';
import { basisOf, expectations } from './expectations.ts';
import {
  choices,
  costsOfNewId,
  doubtAboutId,
  firstId,
  type IdentityOptions,
  newAppId,
  notesOnOtherOutputs,
  ownDevelopmentId,
  saltOf,
} from './identity.ts';
import { makeManifest, type Lock, type Members, type Previous, readPrevious } from '../shared/project/manifest.ts';
import { otherOutputs, pinsOfProject } from '../shared/project/outputs.ts';
import { APP_COMPOSE, EXPECT, LOCK, plainHex, readExpectIn, SEALED_FILES } from '../shared/project/project.ts';
import { readSettings, type Settings } from '../shared/project/settings.ts';
import {
  isDevelopmentImage,
  isDevelopmentRoot,
  isUsualDevelopmentImage,
  pinOf,
  siteOf,
  visibleRoots,
} from '../shared/project/site.ts';
import { checkProduction } from './production.ts';
import { secureTimeFor } from './secure-time.ts';
import { type Target, targetOf } from './target.ts';
import { warningsOf } from '../shared/compose/warnings/all.ts';
import { initCommandFor, otherAgentAdvice } from '../shared/project/development-advice.ts';

export interface InitOptions extends IdentityOptions {
  /** A fleet's values for the settings that dstack-app.toml leaves open. */
  readonly defaults?: Pick<Settings, 'members' | 'production'>;
}

const SAME_KEYS = 'Applications with one id get the same keys.';
/** A copy in which nothing was renamed looks like any upgrade. */
const IF_COPY = 'If this folder is a copy for another application, add --new-id too.';

export async function init(given: string | undefined, options: InitOptions, io: CommandIo): Promise<CommandResult> {
  const file = given ?? usualComposeFile();
  const bytes = await readInput(file, io);
  const compose = readNamed(file, () => readDockerCompose(bytes));
  const folder = options.output ?? dirname(file);
  const settings = withDefaults(readSettings(dirname(file)), options);
  const [previous, published] = [readPrevious(folder), readPublished(folder)];
  const projectPins = pinsOfProject(dirname(file), compose);
  const target = await targetOf(file, settings, { previous, projectPins }, options, io);
  if (target.isDevelopment && siteOf(previous, published) === 'production') throw productionFilesIn(folder);

  // `dstack dev` keeps the edits of the file beside the Compose file, so its files in another folder have those too.
  const edited = (target.isDevelopment ? readPrevious(dirname(file)) : null) ?? previous;
  const project = { file, folder, compose, target, previous, published, others: otherOutputs(dirname(file), folder) };
  const chosenId = options.newId === true ? newAppId(project) : options.appId;
  const salt = saltOf(chosenId, project, options);
  const described = makeManifest(compose, settings, edited, target, salt);
  const { platforms = [] } = basisOf(target, { expected: published, previous }, options).places;
  // A simulated machine boots with any clock, and `dstack dev` makes the same file without knowing the platform.
  const time = secureTimeFor(described, target.isDevelopment ? [] : platforms, project);
  const manifest = time.isTurnedOff
    ? makeManifest(compose, { members: { ...settings.members, secure_time: false } }, edited, target, salt)
    : described;
  const composeHash = hex(sha256(manifest.text));
  const succession = { ...project, composeHash };
  const { expected, warnings: ofExpected } = expectations(
    composeHash,
    target,
    { expected: published, previous },
    { ...options, appId: chosenId ?? published.appId ?? firstId(succession) },
  );
  const { warnings: ofAgent, holders } = checkAgentService(compose, manifest.members['runner'], target.isDevelopment);
  const isPublished = previous !== null && published.composeHashes?.map(plainHex).includes(hex(sha256(previous.bytes)));
  const deployed = isPublished === true && siteOf(previous, published) === 'production' ? previous : null;
  if (!target.isDevelopment)
    checkProduction(compose, manifest.members, expected, settings.insecureUnmeasured, deployed);
  const runningId = ownDevelopmentId(succession);
  if (runningId !== undefined && runningId !== expected.appId)
    ofExpected.push(`dstack dev runs this file under another id: add --app-id ${runningId} to use that one`);
  const files = [
    [join(folder, EXPECT), `${JSON.stringify(expected, null, 2)}\n`],
    [join(folder, APP_COMPOSE), manifest.text],
  ] as const;
  const stale = files.filter(([path, text]) => !hasText(path, text));
  const replaced = stale.map(([path]) => path).filter((path) => existsSync(path));
  const outdated = replaced.includes(join(folder, APP_COMPOSE)) ? previous : null;
  const ofManifest = outdated === null ? [] : manifestChanges(outdated, manifest.members, compose);
  const ofExpect = replaced.includes(join(folder, EXPECT)) ? memberChanges({ version: 1, ...published }, expected) : [];
  const changes = [...ofManifest.map((line) => [APP_COMPOSE, line]), ...ofExpect.map((line) => [EXPECT, line])];
  const costs = outdated === null ? [] : [...costsOfChange(outdated, manifest.members, target, folder)];
  if (chosenId !== undefined) costs.push(...costsOfNewId(expected.appId, succession));
  const doubt = doubtAboutId(succession, options);
  if (doubt !== null) {
    const refusal = `${doubt.reason}; nothing was written`;
    throw new CommandError(
      'REFUSED',
      [refusal, ...table(changes), ...costs, `${SAME_KEYS} Choose:`, ...choices(doubt, given, options)].join('\n'),
    );
  }
  if (replaced.length > 0 && !options.force) {
    const refusal = `${replaced.join(' and ')} would change; nothing was written. Add --force`;
    const keepsId = chosenId === undefined && published.appId !== undefined;
    const stays = keepsKeySource(previous, target)
      ? 'The application id and the keys stay.'
      : 'The application id stays.';
    throw new CommandError(
      'REFUSED',
      [refusal, ...table(changes), ...costs, ...(keepsId ? [`${stays} ${IF_COPY}`] : [])].join('\n'),
    );
  }

  mkdirSync(folder, { recursive: true });
  if (outdated !== null && sealsDisk(outdated.keyProvider)) {
    const copy = join(folder, `app-compose.${hex(sha256(outdated.bytes)).slice(0, 8)}.json`);
    await replaceUserFile(copy, outdated.bytes);
    costs.push(`only the previous file opens that disk, so it is saved as ${copy}`);
  }
  for (const [path, text] of stale) await replaceUserFile(path, text);
  const looksLikeDevelopment =
    expected.osImages?.some(target.isDevelopment ? isUsualDevelopmentImage : isDevelopmentImage) === true;
  const site = looksLikeDevelopment === target.isDevelopment ? {} : { production: !target.isDevelopment };
  await writeLock(join(folder, LOCK), { ...manifest.lock, ...site });

  const warnings = [
    ...filesLeftOut(file, given === undefined),
    ...warningsOf(compose, manifest.members),
    ...ofAgent,
    ...time.warnings,
    ...(isKnownProvider(target.keyProvider) ? [] : [unknownProviderWarning(target.keyProvider)]),
    ...ofExpected,
    ...costs,
    ...notesOnOtherOutputs(expected.appId, succession, options),
  ];
  const aboutLeak = leakedPinWarning(visibleRoots(), target.kmsRoot ?? '', `run \`${initCommandFor(folder)}\``);
  if (aboutLeak !== null) warnings.push(`${APP_COMPOSE} ${aboutLeak}`);
  const advice = target.isDevelopment ? otherAgentAdvice(target.appId ?? expected.appId, file) : null;
  if (advice !== null) warnings.push(advice);
  for (const warning of warnings) io.err(printable(`warning: ${warning}`));
  const hasDotenv =
    manifest.allowedEnvs.length > 0 &&
    statSync(join(dirname(file), '.env'), { throwIfNoEntry: false })?.isFile() === true;
  const [{ appId }, { allowedEnvs, kept }, written] = [expected, manifest, stale.map(([path]) => path)];
  return {
    text: [
      written.length === 0 ? `${EXPECT} and ${APP_COMPOSE} are up to date` : `wrote ${written.join(' and ')}`,
      ...table([
        ['application id', appId],
        ['compose hash', composeHash],
        ['allowed_envs', allowedEnvs.join(', ') || 'none'],
        ['KMS', target.label],
        ['public', publicParts(manifest.members)],
        ...(time.isTurnedOff ? [['secure_time', `false, so that it boots on ${platforms.join(' and ')}`]] : []),
        ...(hasDotenv ? [['left out', '.env; its values reach the machine through `dstack env seal`']] : []),
        ...(kept.length > 0 ? [['kept', `${kept.join(', ')}, from the previous ${APP_COMPOSE}`]] : []),
      ]),
      ...(holders.length > 0 ? ['services that get', ...table(holders.map(rowOfHolders))] : []),
      ...(changes.length > 0 ? ['changes', ...table(changes)] : []),
    ],
    json: {
      appId,
      composeHash,
      allowedEnvs,
      written,
      warnings,
      kept,
      holders,
      changes: changes.map((row) => row.join(' ')),
    },
  };
}

function withDefaults(settings: Settings, { defaults }: InitOptions): Settings {
  const { members, production } = settings;
  // Platforms and projects only make sense together.
  const namesPlaces = (production.platforms ?? production.gcp_projects) !== undefined;
  const open = namesPlaces ? { os_images: defaults?.production.os_images } : defaults?.production;
  return { ...settings, members: { ...defaults?.members, ...members }, production: { ...open, ...production } };
}

const unknownProviderWarning = (name: string): string =>
  `this release does not know the key provider "${name}": check its spelling, and that the host cannot learn its keys`;

const rowOfHolders = ({ right, services }: Holders): string[] => [right, services.join(', ') || 'none'];

function readPublished(folder: string): ExpectFile {
  try {
    return readExpectIn(folder);
  } catch (error) {
    throw new CommandError(
      'USAGE',
      `${messageChain(error)}. Repair or restore it: the application id is in no other file`,
    );
  }
}

/** Git or an editor may have changed the line ends. */
function hasText(path: string, text: string): boolean {
  return existsSync(path) && tryRead(() => decodeText(readFileSync(path)).replaceAll('\r\n', '\n')) === text;
}

function productionFilesIn(folder: string): CommandError {
  return new CommandError(
    'REFUSED',
    [
      `${join(folder, APP_COMPOSE)} and ${EXPECT} are not made for this dstack dev, but for production; nothing was written.`,
      'To upgrade them, add --production, or --root-ca with their KMS. For development, use another folder, as in `dstack init -o dev`.',
    ].join('\n'),
  );
}

/** True if the new file gets its keys from where the previous one did. A provider that seals a disk has other keys for each file. */
function keepsKeySource(previous: Previous | null, { kmsRoot }: Target): boolean {
  return previous === null || (kmsRoot !== null && pinOf(previous) === kmsRoot);
}

/** Warns of the losses of a machine that ran the previous file and boots the new one. */
function* costsOfChange(previous: Previous, members: Members, target: Target, folder: string): Iterable<string> {
  const lost = 'a machine that ran the previous file cannot open its disk with this one';
  if (sealsDisk(previous.keyProvider))
    yield `with key_provider ${previous.keyProvider}, ${lost}. Start a new machine; a new KMS must join the old one before you retire that`;
  else if (previous.keyProvider === 'kms' && target.keyProvider !== 'kms') yield `key_provider changes, so ${lost}`;
  else if (!target.isDevelopment && Boolean(previous.members['no_instance_id']) !== Boolean(members['no_instance_id']))
    yield `no_instance_id changes, so ${lost}`;
  const pin = pinOf(previous);
  if (pin === undefined || target.kmsRoot === null || pin === target.kmsRoot) return;
  // Files that change between development and production are for other machines, which have no data yet.
  if (isDevelopmentRoot(pin) === target.isDevelopment) yield newKeysWarning(pin, target);
  for (const name of SEALED_FILES.filter((one) => existsSync(join(folder, one))))
    yield `${name} was sealed before the KMS root changed: run \`dstack env seal\` again`;
}

function newKeysWarning(earlierPin: string, { isDevelopment, kmsRoot }: Target): string {
  const roots = visibleRoots();
  const cause = hasLeaked(roots, earlierPin) ? 'the pinned root has leaked and is replaced' : 'the pinned root changes';
  const sentences = [`${cause}, so this version gets other keys than the previous one`];
  if (isPending(roots, kmsRoot ?? ''))
    sentences.push('Activate the new root before you seal secrets or start this version');
  else if (isDevelopment) sentences.push('If dstack dev runs the previous version, start it again');
  sentences.push('For its data, see "Move an application to the new root" in docs/guides/rotating-keys.md');
  return sentences.join('. ');
}

async function writeLock(path: string, lock: Lock): Promise<void> {
  const text = `${JSON.stringify(lock, null, 2)}\n`;
  if (lock.members.length + lock.allowed_envs.length === 0 && lock.production === undefined)
    rmSync(path, { force: true });
  else if (!hasText(path, text)) await replaceUserFile(path, text);
}

function publicParts(members: Members): string {
  const parts = {
    public_tcbinfo: `${APP_COMPOSE} with your Compose file`,
    public_logs: 'logs',
    public_sysinfo: 'figures of the machine',
  };
  return (
    Object.entries(parts)
      .flatMap(([key, part]) => (members[key] === true ? [part] : []))
      .join(', ') || 'nothing'
  );
}
