import { Command, Option } from 'commander';
import { TCB_STATUSES } from '../../../attestation/dcap/tcb-status.ts';
import { readGcpProject } from '../../../attestation/platform-rules.ts';
import { readEnum } from '../../../lib/encoding/enum.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { VerifyInputError } from '../../../lib/errors/verify-input-error.ts';
import { readExpectedRoot } from '../../../kms/config/expected-root.ts';
import type { CommandIo } from '../../command-io.ts';
import type { CommandResult } from '../../command-result.ts';
import { addPlaceOptions } from '../../shared-options.ts';
import { hexArgument, once, optionValue } from '../../option-values.ts';
import { printOnTerminal, terminalIo } from '../../terminal-io.ts';
import { adminCommand, administer } from '../admin-definition.ts';
import type { RestoreOptions } from './restore.ts';
import type { VerifyBackupOptions } from './verify.ts';

const IDENTITY = 'your age secret key, as age-keygen writes it; - for standard input';

export function backupCommand(): Command {
  return adminCommand('backup', 'save the root keys, encrypted for the holders in core.backup')
    .requiredOption('-o, --output <file>', 'the backup file; it must not exist yet')
    .addHelpText('after', '\nExit status: 0 done, 1 refused, 2 used wrongly, 3 the KMS does not answer.')
    .action((options: { output: string; config?: string; admin?: string; json: boolean }) =>
      administer(options, async (call) => {
        const { configuredHolders, saveBackup } = await import('./save.ts');
        const { output, config, admin } = options;
        return saveBackup(call, output, config === undefined || admin !== undefined ? null : configuredHolders(config));
      }),
    );
}

export function verifyBackupCommand(): Command {
  return new Command('verify-backup')
    .description('check offline that a backup is intact, and that your key opens your share')
    .argument('<file>', 'the backup file')
    .requiredOption('--expected-root <hex>', 'root public key, as in core.expected_root', optionValue(readExpectedRoot))
    .option('-i, --identity <file>', IDENTITY)
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', '\nExit status: 0 intact, 1 damaged, of another root or not for your key, 2 used wrongly.')
    .action((file: string, options: VerifyBackupOptions & { json: boolean }) =>
      run(options.json, async (io) => (await import('./verify.ts')).verifyBackupFile(file, options, io)),
    );
}

export function restoreCommand(): Command {
  const status = optionValue((text) =>
    readEnum(
      text,
      TCB_STATUSES.filter((name) => name !== 'Revoked'),
    ),
  );
  const command = new Command('restore')
    .description('verify an empty KMS, and send it your share of a backup')
    .argument('<address>', 'where it is in onboard mode, such as 10.0.0.5:12001')
    .requiredOption('--backup <file>', 'the backup file; all holders use the same one')
    .requiredOption('-i, --identity <file>', IDENTITY)
    .requiredOption('--measurement <hex>', 'mr_aggregated of that KMS, computed by yourself', hexArgument(32))
    .option(
      '--expected-root <hex>',
      'root public key that you mean to restore; a backup of another is refused',
      optionValue(readExpectedRoot),
    )
    .option('--domain <name>', 'name for its certificate, unless configured (default: that of the address)')
    .option('--gcp-project <number>', 'on GCP: the project that the KMS must run in', optionValue(readGcpProject))
    .addOption(repeated('--accept-tcb-status <status>', 'accept this besides UpToDate', status))
    .addOption(repeated('--accept-advisory <id>', 'accept this open advisory'))
    .option('--sev-snp-tcb-requirements <file>', 'minimum firmware, a JSON list by CPUID; required on SEV-SNP', once)
    .option('--collateral <path>', 'a file or directory of `dstack collateral fetch`, instead of the network')
    .addOption(repeated('--root <file>', "trust anchor instead of the vendor's, for simulated hardware"));
  return addPlaceOptions(command)
    .option('--json', 'print the result as JSON', false)
    .addHelpText(
      'after',
      '\nExit status: 0 restored, 1 refused or more shares are needed, 2 used wrongly, 3 a service does not answer.',
    )
    .action((address: string, options: RestoreOptions & { json: boolean }) =>
      run(options.json, async (io) => (await import('./restore.ts')).restoreKms(address, options, io)),
    );
}

function repeated(flags: string, description: string, read: (text: string) => string = String): Option {
  return new Option(flags, `${description}; may be repeated`)
    .argParser((text, before: readonly string[]) => [...before, read(text)])
    .default([]);
}

async function run(json: boolean, work: (io: CommandIo) => Promise<CommandResult>): Promise<void> {
  await printOnTerminal(json, () =>
    work(terminalIo()).catch((error: unknown) => {
      throw error instanceof VerifyInputError ? new CommandError('USAGE', messageChain(error)) : error;
    }),
  );
}
