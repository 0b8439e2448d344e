import type { DstackKmsOptions } from '../../client/index.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { regularFile } from '../replace-file.js';
import { DurableFiles } from '../../lib/files/durable-files.js';
import type { CommandIo } from '../command-io.js';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.js';
import { askKms, type KmsOptions } from './kms-options.js';

/**
 * `dstack get-keys`: all keys of the application, from the KMS itself (spec/guest-agent.md section 16).
 * @param output file for them, which only its owner can read; undefined for standard output
 */
export function getAppKeys(
  { output, ...options }: KmsOptions & { readonly output?: string },
  io: CommandIo & CommandOutput,
  machine: Partial<DstackKmsOptions> = {},
): Promise<ExitStatus> {
  return printResult(io, false, async () => {
    const keys = await askKms(options, io, machine, (kms, epochs) => kms.getAppKeys(epochs));
    const text = JSON.stringify(JSON.parse(keys), null, 2);
    if (output === undefined) return { text: text.split('\n'), json: null };
    try {
      await new DurableFiles().replace(regularFile(output), text, 0o600);
    } catch (error) {
      throw new CommandError('USAGE', `cannot write ${output}`, { cause: error });
    }
    return { text: [], json: null };
  });
}
