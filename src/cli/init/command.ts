import { existsSync, mkdirSync, readFileSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { sha256 } from '../../crypto/sha256.js';
import { hex } from '../../encoding/hex.js';
import { printable } from '../../encoding/printable.js';
import { CommandError } from '../../errors/command-error.js';
import { readRootPin } from '../../outbound/kms/root-pin.js';
import { type CommandIo, readInput, readInputText } from '../command-io.js';
import type { CommandResult } from '../command-result.js';
import { selectedSystem } from '../dev/system-file.js';
import { replaceUserFile } from '../replace-file.js';
import { readNamed } from '../run-command.js';
import { table } from '../table.js';
import { gpuCount } from '../verify/gpus.js';
import { readDockerCompose } from './docker-compose.js';
import { APP_COMPOSE, appComposeText, EXPECT, firstAppId, plainHex, readExpectIn } from './project.js';

export interface InitOptions {
  readonly rootCa?: string;
  readonly osImage: readonly string[];
  readonly gpus?: string;
  readonly appId?: string;
  readonly keepPrevious: boolean;
  readonly output?: string;
  readonly force: boolean;
}

/** Where the application will run, as far as it is known. */
interface Target {
  readonly kmsRoot: string;
  readonly osImages?: readonly string[];
  readonly gpus?: number | undefined;
  readonly appId?: string | undefined;
}

const USUAL_NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml'];

export async function init(given: string | undefined, options: InitOptions, io: CommandIo): Promise<CommandResult> {
  const file = given ?? USUAL_NAMES.find((name) => existsSync(name));
  if (file === undefined) throw new CommandError('USAGE', `this folder has none of ${USUAL_NAMES.join(', ')}`);
  const bytes = await readInput(file, io);
  const compose = readNamed(file, () => readDockerCompose(bytes));
  const target = await targetOf(file, options, io);
  const text = appComposeText(compose, target.kmsRoot);
  const composeHash = hex(sha256(text));
  const folder = options.output ?? dirname(file);
  const expected = expectations(folder, composeHash, target, options);
  const { appId } = expected;
  const files = { [join(folder, EXPECT)]: `${JSON.stringify(expected, null, 2)}\n`, [join(folder, APP_COMPOSE)]: text };
  const written = await writeChanged(files, options.force);

  const warnings = [...compose.warnings];
  if (expected.osImages === undefined)
    warnings.push(`${EXPECT} names no OS image, and another OS can claim any application: add --os-image`);
  if (target.appId !== undefined && target.appId !== appId)
    warnings.push(`dstack dev runs this file under another id: add --app-id ${target.appId} to use that one`);
  for (const warning of warnings) io.err(printable(`warning: ${warning}`));
  return {
    text: [
      written.length === 0 ? `${EXPECT} and ${APP_COMPOSE} are up to date` : `wrote ${written.join(' and ')}`,
      ...table([
        ['application id', appId],
        ['compose hash', composeHash],
        ['allowed_envs', compose.variables.join(', ') || 'none'],
        ['KMS', options.rootCa ?? 'that of dstack dev; use --root-ca for production'],
      ]),
    ],
    json: { appId, composeHash, allowedEnvs: compose.variables, written, warnings },
  };
}

async function targetOf(file: string, { rootCa }: InitOptions, io: CommandIo): Promise<Target> {
  if (rootCa !== undefined) {
    const root = /^(0x)?[0-9a-f]{64,}$/i.test(rootCa) ? rootCa : await readInputText(rootCa, io);
    return { kmsRoot: hex(readNamed('--root-ca', () => readRootPin(root))) };
  }
  const { kmsRoot, osImage, gpus, applications } = selectedSystem('--root-ca');
  const path = existsSync(file) ? realpathSync(file) : file;
  const appId = applications.find((application) => application.file === path)?.appId;
  return { kmsRoot, osImages: [osImage], gpus: gpus || undefined, appId };
}

function expectations(folder: string, composeHash: string, target: Target, options: InitOptions) {
  const previous = readExpectIn(folder);
  const roots = previous.kmsRoots?.map(plainHex) ?? [];
  const { keepPrevious, osImage } = options;
  // Another KMS usually means another site, such as production after development, with other images.
  const keptImages = keepPrevious || roots.includes(target.kmsRoot) ? previous.osImages : undefined;
  const listed = (value: string, earlier: readonly string[] = []): string[] =>
    keepPrevious ? [...new Set([...earlier.map(plainHex), value])] : [value];
  return {
    version: 1,
    appId: plainHex(options.appId ?? previous.appId ?? target.appId ?? firstAppId(composeHash)),
    composeHashes: listed(composeHash, previous.composeHashes),
    osImages: osImage.length > 0 ? osImage : (target.osImages ?? keptImages),
    kmsRoots: listed(target.kmsRoot, roots),
    gpus: gpuCount(options.gpus ?? null) ?? target.gpus ?? previous.gpus,
  };
}

/** Writes nothing if one file would be overwritten unasked. */
async function writeChanged(files: Readonly<Record<string, string>>, force: boolean): Promise<string[]> {
  const changed = Object.entries(files).filter(
    ([path, text]) => !existsSync(path) || readFileSync(path, 'utf8') !== text,
  );
  const paths = changed.map(([path]) => path);
  const existing = paths.filter((path) => existsSync(path));
  if (existing.length > 0 && !force)
    throw new CommandError('REFUSED', `${existing.join(' and ')} would change; nothing was written. Add --force`);
  for (const [path, text] of changed) {
    mkdirSync(dirname(path), { recursive: true });
    await replaceUserFile(path, text);
  }
  return paths;
}
