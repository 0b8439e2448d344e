import { randomBytes } from 'node:crypto';
import { existsSync, lstatSync, realpathSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';
import type { ExpectFile } from '../../attestation/verdict/expect-file.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { filesRunUnder } from '../shared/development/files-run.ts';
import { shellWord } from '../shell-word.ts';
import type { ComposeSource } from '../shared/compose/docker-compose.ts';
import type { ExpectOptions } from './expectations.ts';
import type { Previous } from '../shared/project/manifest.ts';
import { isMadeFrom, type Output } from '../shared/project/outputs.ts';
import {
  APP_COMPOSE,
  EXPECT,
  firstAppId,
  idInSalt,
  LOCK,
  plainHex,
  saltWith,
  SEALED_FILES,
} from '../shared/project/project.ts';
import { resemblance } from '../shared/compose/resemblance.ts';
import { siteOf } from '../shared/project/site.ts';
import { type Target, type TargetOptions } from './target.ts';
import { listed } from '../shared/compose/warnings/application.ts';

// Decides whether a project keeps the id in its `expect.json` (docs/reference/application-settings.md, "The application id").
// The id changes only by an option. Every doubt needs such an option, and a plain upgrade raises none.

export interface IdentityOptions extends TargetOptions, ExpectOptions {
  readonly output?: string;
  readonly newId?: boolean;
}

/** The Compose file and the KMS of one `dstack init`, and the files already in its output folder. */
export interface Project {
  readonly file: string;
  readonly folder: string;
  readonly compose: ComposeSource;
  readonly target: Target;
  readonly previous: Previous | null;
  readonly published: ExpectFile;
  /** The project's other folders with files for production. */
  readonly others: readonly Output[];
}

/** The same with the version that it is about to write. */
export interface Succession extends Project {
  readonly composeHash: string;
}

/** Why the published id may not be this application's. */
export interface Doubt {
  /** The id to keep. A folder without files has none. */
  readonly appId: string | undefined;
  readonly reason: string;
}

/** Null for a first version, a plain upgrade, and an id that the user has chosen. */
export function doubtAboutId(succession: Succession, options: IdentityOptions): Doubt | null {
  const { file, folder, compose, composeHash, target, previous, published } = succession;
  if (options.appId !== undefined || options.newId === true) return null;
  const appId = published.appId === undefined ? undefined : plainHex(published.appId);
  const given = saltedId(succession);
  if (given !== undefined && given !== appId) {
    const found = `${join(folder, EXPECT)} ${appId === undefined ? 'is missing' : `has ${appId}`}`;
    return { appId: given, reason: `this application was given the id ${given}, but ${found}` };
  }
  const separated = given === undefined ? separatedOutput(succession) : undefined;
  if (separated !== undefined) {
    const own = appId === undefined ? 'is missing' : `still has ${appId}, which may be that of the project's original`;
    const reason = `${join(separated.folder, EXPECT)} was given an id of its own, but ${join(folder, EXPECT)} ${own}`;
    return { appId, reason };
  }
  const doubt = (reason: string): Doubt => ({ appId, reason });
  const before = join(folder, APP_COMPOSE);
  if (appId === undefined) {
    const mayBeDeployed = previous !== null && decidesKeys(target) && siteOf(previous, published) !== 'development';
    return mayBeDeployed
      ? doubt(`no ${EXPECT} gives the id of ${before}, and a new id gets other keys, so restore that file if you can`)
      : null;
  }
  const lists = (hash: string): boolean => published.composeHashes?.map(plainHex).includes(hash) === true;
  const isOfDevelopment = siteOf(previous, published) === 'development';
  const holder = isOfDevelopment ? originalOf(appId, succession) : null;
  // `dstack dev` has run each save of this file as an upgrade, or `expect.json` names this very version.
  const isKnown = target.appId === appId || lists(composeHash);
  if (isKnown && holder === null) return null;

  const { kind, gone } = previous?.compose ? resemblance(previous.compose, compose) : { kind: 'unknown', gone: [] };
  if (kind === 'unrelated') return doubt(`${before} describes another application, with ${listed(gone)}`);
  if (holder !== null) return doubt(`dstack dev gave the id in ${EXPECT} to ${holder}`);
  if (isOfDevelopment && !target.isDevelopment)
    return doubt(`the id in ${EXPECT} was made for dstack dev, and every copy of this folder has it too`);
  if (kind === 'renamed') return doubt(`${before} has ${listed(gone)}, and ${file} does not`);
  if (kind === 'unknown') return doubt(`no Compose file in ${before} shows which application ${EXPECT} describes`);
  // The names in the previous file say nothing about an id that came from elsewhere.
  if (previous !== null && !lists(hex(sha256(previous.bytes))))
    return doubt(
      `${EXPECT} does not list ${before}. Unless that file was edited by hand, the id may be that of another application`,
    );
  return null;
}

/** The command for each answer. @param given the Compose file, if the user named it */
export function choices({ appId }: Doubt, given: string | undefined, options: IdentityOptions): string[] {
  const command = (...more: string[]): string => [...sameCommand(given, options), ...more].map(shellWord).join(' ');
  const keep = command(...(options.keepPrevious ? ['--keep-previous'] : []), '--app-id');
  return [
    `  for a new application, which gets keys of its own: \`${command('--new-id')}\``,
    `  for one that is deployed under ${appId === undefined ? 'an' : 'this'} id, and keeps its keys: \`${keep} ${appId ?? '<that id>'}\``,
  ];
}

function sameCommand(
  given: string | undefined,
  { rootCa, production, osImage, gpus, output }: IdentityOptions,
): string[] {
  const option = (name: string, value?: string): string[] => (value === undefined ? [] : [name, value]);
  return [
    'dstack',
    'init',
    ...(given === undefined ? [] : [given]),
    ...option('--root-ca', rootCa),
    ...(production === true ? ['--production'] : []),
    ...osImage.flatMap((image) => option('--os-image', image)),
    ...option('--gpus', gpus),
    ...option('--output', output),
    '--force',
  ];
}

/**
 * The id of a folder without one. Where a KMS derives keys from it, it is random, because two projects may begin with the
 * same files. Any other machine takes the start of its compose hash unless its host names an id.
 */
export function firstId({ target, composeHash }: Succession): string {
  if (target.appId !== undefined) return target.appId;
  return decidesKeys(target) ? hex(randomBytes(20)) : firstAppId(composeHash);
}

/** True if a KMS for production derives keys from the id. */
const decidesKeys = ({ isDevelopment, kmsRoot }: Target): boolean => !isDevelopment && kmsRoot !== null;

/** The id for `--new-id`. It does not follow from the compose hash, which two untouched copies share. */
export function newAppId(project: Project): string {
  refuseLinks(project);
  const running = ownDevelopmentId(project);
  const isUnused = running !== undefined && running !== plainHex(project.published.appId ?? '');
  return isUnused ? running : hex(randomBytes(20));
}

/**
 * `--new-id` also writes the id into `app-compose.json`, as its salt. An untouched copy so differs from its original in both
 * files, and an older `expect.json` fits neither `init` nor `policy allow`. Every release keeps that member.
 * @param chosenId of an option
 */
export function saltOf(chosenId: string | undefined, project: Project, options: IdentityOptions): string | undefined {
  const salted = saltedId(project);
  const appId = chosenId ?? salted;
  const isSeparated = options.newId === true || salted !== undefined || separatedOutput(project) !== undefined;
  const isWanted = !project.target.isDevelopment && isSeparated;
  return isWanted && appId !== undefined ? saltWith(appId) : undefined;
}

/** Development files only repeat the salt of the production files beside their Compose file. */
function saltedId({ target, previous, published }: Project): string | undefined {
  if (target.isDevelopment || siteOf(previous, published) === 'development') return undefined;
  return idInSalt(previous?.members['salt']);
}

/** A folder whose id was chosen shows that the project began as a copy, so its other folders need a choice too. */
function separatedOutput({ compose, target, others }: Project): Output | undefined {
  return target.isDevelopment ? undefined : others.find((output) => output.isChosen && isMadeFrom(output, compose));
}

/** A copy that was made of links would write its new id into the files of its original. */
function refuseLinks({ file, folder }: Project): void {
  const link = linkOutOf(dirname(file), folder);
  if (link !== undefined)
    throw new CommandError(
      'REFUSED',
      `${link} is a symbolic link to ${realpathSync(link)}, which another project may use too; nothing was written. Replace the link with a copy of that folder, and repeat the command`,
    );
  const links = [EXPECT, APP_COMPOSE, LOCK].map((name) => join(folder, name)).filter(isLink);
  if (links.length === 0) return;
  throw new CommandError(
    'REFUSED',
    `--new-id would write through a symbolic link, and so change the id of another folder too; nothing was written. Remove ${listed(links)}, and repeat the command`,
  );
}

/** The part of the path `folder` that is a link from inside the project to outside it. */
function linkOutOf(project: string, folder: string): string | undefined {
  const isInside = (path: string): boolean =>
    relative(realpathSync(project), realpathSync(path)).split(sep)[0] !== '..';
  for (let path = resolve(folder); path !== dirname(path); path = dirname(path))
    if (existsSync(path) && isLink(path) && isInside(dirname(path)) && !isInside(path)) return path;
  return undefined;
}

const isLink = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;

/** The id under which `dstack dev` runs the file, unless it came with a copy. */
export function ownDevelopmentId(project: Project): string | undefined {
  const { appId } = project.target;
  return appId !== undefined && originalOf(appId, project) === null ? appId : undefined;
}

/** The Compose file of another project that had this id first. */
function originalOf(appId: string, { file, folder }: Project): string | null {
  const real = (path: string): string => (existsSync(path) ? realpathSync(path) : path);
  const [first] = filesRunUnder(appId);
  return first === undefined || [dirname(real(file)), real(folder)].includes(dirname(first)) ? null : first;
}

/** Warnings about the consequences of a changed id. */
export function* costsOfNewId(appId: string, succession: Succession): Iterable<string> {
  const { file, folder, target, previous, published } = succession;
  const old = saltedId(succession) ?? plainHex(published.appId ?? appId);
  if (old === appId) return;
  if (siteOf(previous, published) === 'production')
    yield `the application id changes, and every key with it: what was stored under the old keys opens only with --app-id ${old}`;
  const expect = join(folder, EXPECT);
  const link = isLink(expect) ? EXPECT : linkOutOf(dirname(file), folder);
  if (link !== undefined && existsSync(expect))
    yield `${link} is a symbolic link, so the id changes in ${realpathSync(expect)} too`;
  for (const name of SEALED_FILES.filter((one) => existsSync(join(folder, one))))
    yield `${name} was sealed for the previous application id: run \`dstack env seal\` again`;
  if (target.appId === old && ownDevelopmentId(succession) === undefined)
    yield 'dstack dev still runs this file under the previous id: start it again';
}

/** Warnings about ids that this command leaves to other folders, or does not take from them. */
export function* notesOnOtherOutputs(
  appId: string,
  succession: Succession,
  options: IdentityOptions,
): Iterable<string> {
  const { folder, compose, target, previous, published, others } = succession;
  // Also those with a salt: the original may have chosen its ids too.
  if (options.newId === true)
    for (const other of others)
      yield `${join(other.folder, EXPECT)} keeps the id ${other.appId}. If that id came with the copy, add --output ${shellWord(other.folder)} --force --new-id to that folder's usual command`;
  const isFirstVersion = previous === null && published.appId === undefined && !target.isDevelopment;
  if (!isFirstVersion || options.newId === true || options.appId !== undefined) return;
  if (others.some((other) => other.appId !== appId && isMadeFrom(other, compose)))
    yield `${folder} had no ${EXPECT}, so this is taken for a first version, and gets an id of its own. If the application is deployed already, add --force and --app-id with the id that the VMM or the policy shows for it`;
}
