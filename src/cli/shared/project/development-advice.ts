import { dirname, join, resolve } from 'node:path';
import { shellSystem, usualDirectory } from '../development/system-file.ts';
import { shellWord } from '../../shell-word.ts';
import { composeFileIn } from '../compose/compose-files.ts';
import { readPrevious } from './manifest.ts';
import { projectOf } from './outputs.ts';
import { APP_COMPOSE, plainHex, readExpectIn } from './project.ts';
import { isDevelopmentRoot, pinOf, siteOf } from './site.ts';

// Why a project does not fit the development system of this shell, with the step that mends it. Null if it fits.

/** The Compose file of the files in `folder`. After `init -o`, it is in the working directory. */
export const sourceIn = (folder: string): string | undefined => composeFileIn(folder) ?? composeFileIn('.');

/** The files in `folder` pin a colleague's system, or one that was deleted. */
export function otherSystemAdvice(folder: string): string | null {
  if (shellSystem() === null) return null;
  const previous = readPrevious(folder);
  const root = pinOf(previous);
  if (root === undefined || isDevelopmentRoot(root) || siteOf(previous, readExpectIn(folder)) !== 'development')
    return null;
  return `${join(folder, APP_COMPOSE)} was made for another dstack dev, such as a colleague's. Run \`${initCommandFor(folder)}\`, and seal again`;
}

/** The command that writes the files in `folder` again, when it is run in the working directory. */
export function initCommandFor(folder: string): string {
  const file = composeFileIn(projectOf(folder) ?? folder) ?? composeFileIn('.');
  const operands = resolve(folder) === resolve('.') ? [] : [...(file === undefined ? [] : [file]), '-o', folder];
  return ['dstack', 'init', '--force', ...operands].map(shellWord).join(' ');
}

/** No agent runs the application of `file`, or this shell talks to another one. */
export function otherAgentAdvice(appId: string, file: string): string | null {
  const system = shellSystem();
  if (system?.appId === undefined) return null;
  const { directory, applications } = system;
  const load = (folder: string): string => `. ${shellWord(join(folder, 'env'))}`;
  const running = [...applications, system].filter((one) => one.appId === appId).map((one) => one.agentSocket);
  if (running.length > 0) {
    const [socket] = running;
    const asked = process.env['DSTACK_SIMULATOR_ENDPOINT'];
    if (socket === undefined || !asked || running.includes(asked)) return null;
    const folder = socket === system.agentSocket ? directory : dirname(socket);
    return `this shell does not use the agent of this application: run \`${load(folder)}\``;
  }
  // `dstack init` explains a file that runs under another id.
  if (applications.some((one) => one.file === resolve(file))) return null;
  const options = [
    ...(directory === usualDirectory() ? [] : ['--dir', directory]),
    ...[resolve(file), ...applications.map((one) => one.file)].flatMap((path) => ['--compose', path]),
  ];
  // In a clone, only `env` defines `dstack`.
  const restart = `${load(directory)} && dstack dev ${options.map(shellWord).join(' ')}`;
  return `dstack dev does not run this application, so no agent has its keys or opens its secrets. Stop it with Ctrl-C, and start it there with \`${restart}\` and any other options that it had. Then run \`${load(directory)}\` here`;
}

/** Either of those, for a sealed file in `folder` that does not open. */
export function sealedFileAdvice(folder: string): string | null {
  const expected = readExpectIn(folder);
  if (expected.appId === undefined || siteOf(readPrevious(folder), expected) !== 'development') return null;
  return (
    otherSystemAdvice(folder) ??
    otherAgentAdvice(plainHex(expected.appId), sourceIn(folder) ?? join(folder, APP_COMPOSE))
  );
}
