import { accessSync, constants, existsSync, statSync } from 'node:fs';
import { delimiter, isAbsolute } from 'node:path';
import { DstackError, messageChain } from '../lib/errors/base.ts';
import { loadNative } from '../native/loader.ts';

export class ExecError extends DstackError<'PROGRAM_NOT_FOUND' | 'PROGRAM_NOT_EXECUTABLE'> {}

/** Searches as execvp(3) does, and gives an absolute path. @throws ExecError */
export function findProgram(name: string, searchPath = '/bin:/usr/bin'): string {
  const candidates = (
    name.includes('/') ? [name] : searchPath.split(delimiter).map((folder) => `${folder || '.'}/${name}`)
  ).map(absolute);
  const found = candidates.find(isExecutable);
  if (found !== undefined) return found;
  throw name !== '' && candidates.some((path) => existsSync(path))
    ? new ExecError('PROGRAM_NOT_EXECUTABLE', `${name} is not executable`)
    : new ExecError('PROGRAM_NOT_FOUND', `${name}: command not found`);
}

/** `resolve` would drop the part before `..`, which may be a link to another folder. */
const absolute = (path: string): string => (isAbsolute(path) ? path : `${process.cwd()}/${path}`);

/** Turns off Node's debugger and core files; the limit on those outlives execve. False if there is no addon for that. */
export function protectMemory(): boolean {
  process.on('SIGUSR1', () => undefined);
  const native = addon();
  native?.forbidDumps();
  return native !== null;
}

/** execve(2), with `variables` added to the environment. @throws ExecError */
export function replaceProcess(path: string, argv: readonly string[], variables: ReadonlyMap<string, string>): never {
  // Node ignores these. An ignored signal would stay ignored, while a handled one gets its default action back.
  for (const signal of ['SIGPIPE', 'SIGXFSZ']) process.on(signal, () => undefined);
  // An import of node:process opens the standard streams, and makes a pipe non-blocking: the program would get EAGAIN.
  for (const stream of [process.stdin, process.stdout, process.stderr])
    (stream as unknown as Record<string, { setBlocking(on: boolean): void }>)['_handle']?.setBlocking(true);
  const native = addon();
  for (const [name, value] of variables) process.env[name] = value;
  try {
    // Node's own call is second choice: it closes the sockets of a service manager.
    native?.execute({ path, argv: Buffer.from([...argv, ''].join('\0')) });
    process.execve?.(path, argv, { ...process.env });
  } catch (error) {
    throw new ExecError('PROGRAM_NOT_EXECUTABLE', `cannot start ${path} or its interpreter: ${messageChain(error)}`);
  }
  throw new ExecError('PROGRAM_NOT_EXECUTABLE', `cannot start ${path}: this system has no execve`);
}

function addon(): ReturnType<typeof loadNative> | null {
  try {
    return loadNative();
  } catch {
    return null;
  }
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
