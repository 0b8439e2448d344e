// Runs the operator's `gcloud` and `dstack-cloud`, which have the login. Their arguments hold no secrets.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { z } from 'zod';
import { parseIfJson } from '../../../../lib/encoding/json-limits.ts';
import { CommandError } from '../../../../lib/errors/command-error.ts';
import { withProgress } from '../../../progress.ts';
import { cloudConfigFile } from '../../folder/cloud-project.ts';

/** The first deployment uploads the OS image. */
const TIMEOUT_MS = { gcloud: 300_000, 'dstack-cloud': 3_600_000 };
const SHOWN_LINES = 12;
/** Otherwise a list of machines or addresses succeeds after an error, with a part of its entries or none. */
const WHOLE_LISTS = { CLOUDSDK_COMPUTE_ALLOW_PARTIAL_ERROR: 'false' };
/** That property is hidden, and may go. Only this warning would then show the error. */
const PARTIAL_LIST = /^WARNING: Some requests did not succeed/m;

type Program = keyof typeof TIMEOUT_MS;

function failure(program: Program, args: readonly string[], stderr: string): CommandError {
  const said = stderr.trim().split('\n').slice(-SHOWN_LINES);
  return new CommandError('UNAVAILABLE', [`\`${program} ${args.join(' ')}\` has failed:`, ...said].join('\n'));
}

/** @throws CommandError USAGE if it is not installed, and UNAVAILABLE if it fails */
async function output(program: Program, args: readonly string[], variables: Readonly<Record<string, string>>) {
  try {
    const options = { env: { ...process.env, ...variables }, timeout: TIMEOUT_MS[program], maxBuffer: 2 ** 26 };
    return await withProgress(`Waiting for ${program}`, () => promisify(execFile)(program, args, options));
  } catch (error) {
    const { code, stderr = '' } = error as NodeJS.ErrnoException & { readonly stderr?: string };
    if (code === 'ENOENT')
      throw new CommandError(
        'USAGE',
        `${program} is not installed: see "Prepare the workstation" in docs/guides/cloud.md`,
      );
    throw failure(program, args, stderr);
  }
}

export async function gcloud(args: readonly string[]): Promise<string> {
  const { stdout, stderr } = await output('gcloud', [...args, '--quiet', '--format=json'], WHOLE_LISTS);
  if (PARTIAL_LIST.test(stderr)) throw failure('gcloud', args, stderr);
  return stdout;
}

export async function askGcloud<T>(schema: z.ZodType<T>, args: readonly string[]): Promise<T> {
  const { data } = schema.safeParse(parseIfJson(await gcloud(args)));
  if (data !== undefined) return data;
  throw new CommandError('UNAVAILABLE', `\`gcloud ${args.join(' ')}\` has printed something unexpected`);
}

export async function dstackCloud(folder: string, command: 'prepare' | 'deploy'): Promise<void> {
  await output('dstack-cloud', ['-C', folder, command], { DSTACK_CLOUD_CONFIG: cloudConfigFile(folder) });
}
