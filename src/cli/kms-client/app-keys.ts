import { join } from 'node:path';
import type { DstackKmsOptions } from '../../client/index.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { regularFile } from '../replace-file.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import type { CommandIo } from '../command-io.ts';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.ts';
import { askKms, type KmsOptions } from './kms-options.ts';
import { type DevelopmentSystem, kmsOptionsOf, shellSystem } from '../shared/development/system-file.ts';
import { shellWord } from '../shell-word.ts';

/**
 * `dstack get-keys`: all keys of the application, from the KMS itself (notes/guest-agent.md section 16).
 * @param output file for them, which only its owner can read; undefined for standard output
 */
export function getAppKeys(
  { output, ...options }: KmsOptions & { readonly output?: string },
  io: CommandIo & CommandOutput,
  machine: Partial<DstackKmsOptions> = {},
): Promise<ExitStatus> {
  return printResult(io, false, async () => {
    const system = options.kmsUrl.length === 0 ? shellSystem() : null;
    if (system !== null)
      throw new CommandError('USAGE', `--kms-url is missing. With dstack dev, run \`${developmentCommand(system)}\``);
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

/** Only printed: keys that protect nothing must not reach a script that forgot an option. */
function developmentCommand(system: DevelopmentSystem): string {
  const simulated = [
    ['--agent', process.env['DSTACK_SIMULATOR_ENDPOINT'] || system.agentSocket],
    ['--collateral', system.verification.collateral],
    ['--insecure-tdx-root', join(system.directory, 'tdx-root.pem')],
  ];
  return `dstack get-keys ${kmsOptionsOf(system)} ${simulated.flat().map(shellWord).join(' ')}`;
}
