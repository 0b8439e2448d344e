// Makes calls through the SDKs of this checkout. Each SDK has a driver, which reads the calls as JSON and prints the outcomes.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { inject, type TestContext } from 'vitest';
import { requireProgram } from '../require-program.ts';

export const SDKS = ['TypeScript', 'Python', 'Python with asyncio', 'Rust'] as const;
export type Sdk = (typeof SDKS)[number];

export interface SdkCall {
  /** Empty for the SDK's default. */
  readonly socket: string;
  /** Only for `DstackClient`. */
  readonly timeoutMs?: number;
  /** A method under its TypeScript name, such as `getKey`, or `v1.getKey` for the v1 client. Rust has no `replayRtmrs`. */
  readonly call: string;
  /** Texts, and then the root epoch and the app epoch for a key of named epochs. Data is sent as UTF-8. */
  readonly arguments: readonly (string | number)[];
}

export interface SdkOutcome {
  /** `OK`, or the code of the SDK's error. */
  readonly code: string;
  readonly kmsCode: string | null;
  /** The text of the error, the key in hex, or the result of `isReachable`. It is empty after other calls. */
  readonly text: string;
}

/** A wrapper with which a driver begins all its calls at once. The blocking SDKs have at most 2,000 threads for that. */
export const AT_ONCE = ['env', 'CALLS_AT_ONCE=1'] as const;

const ROOT = join(import.meta.dirname, '../../..');
const run = promisify(execFile);

/**
 * Makes the calls in turn, in one new process. The first use of Rust compiles its driver, so allow it three minutes.
 * @param wrapper a command that starts the driver
 */
export async function callSdk(
  context: TestContext,
  sdk: Sdk,
  calls: readonly SdkCall[],
  wrapper: readonly string[] = [],
): Promise<{ outcomes: SdkOutcome[]; stderr: string }> {
  const [program = '', ...words] = [...wrapper, ...(await driver(context, sdk))];
  const running = run(program, words, {
    env: { ...process.env, PYTHONPATH: join(ROOT, 'sdk/python') },
    maxBuffer: Infinity,
  });
  running.child.stdin?.end(JSON.stringify(calls));
  const { stdout, stderr } = await running;
  return { outcomes: JSON.parse(stdout), stderr };
}

export async function getKeyThrough(context: TestContext, sdk: Sdk, socket: string, name: string): Promise<SdkOutcome> {
  const { outcomes } = await callSdk(context, sdk, [{ socket, call: 'getKey', arguments: [name] }]);
  return outcomes[0] as SdkOutcome;
}

let compiled: Promise<unknown> | undefined;

async function driver(context: TestContext, sdk: Sdk): Promise<[string, ...string[]]> {
  if (sdk === 'TypeScript') return [process.execPath, join(import.meta.dirname, 'driver.mjs')];
  if (sdk === 'Rust') return [await rustProgram(context, 'sdk-driver')];
  requireProgram(context, 'python3');
  return ['python3', '-B', join(import.meta.dirname, 'driver.py'), sdk === 'Python' ? 'blocking' : 'asyncio'];
}

/** The path of a program of the folder `rust`, which is compiled first. */
export async function rustProgram(context: TestContext, name: string): Promise<string> {
  requireProgram(context, 'cargo');
  const target = join(ROOT, 'build/sdk-driver');
  const options = { cwd: join(import.meta.dirname, 'rust'), env: { ...process.env, ...inject('proxyVariables') } };
  compiled ??= run('cargo', ['build', '--quiet', '--target-dir', target], options);
  await compiled;
  return join(target, 'debug', name);
}
