import { Command } from 'commander';
import { ROOT_CA_HELP, several } from '../option-values.ts';
import type { ExportOptions, TailOptions } from './releases.ts';
import type { VerifyAuditOptions } from './verify.ts';
import { terminalIo } from '../terminal-io.ts';

const DIRECTORY =
  'folder of the log: core.audit.directory of the KMS, or `audit` in its key directory. Or a saved pod log; - for standard input. With --admin: a folder that keeps a copy';
const EXIT_STATUS =
  '\nExit status: 0 done, 1 records are damaged or missing (named on standard error), 2 unreadable or used wrongly,\n3 the KMS does not answer.';

const VERIFY_HELP = `
The verdict names the record and time up to which the log is signed; changes after that cannot be detected. Whether its end
is missing shows only a checkpoint that somebody else has kept: the answer of a KMS to GetMeta contains those of its own log
and of the KMSs that it watches.

Exit status: 0 the log is whole that far, 1 it is not, 2 unreadable or used wrongly, 3 the KMS does not answer.

Examples:
  dstack audit verify copy-of-kms-a --admin https://kms-a.example.com:8001 --root-ca kms-ca.pem
  dstack audit verify /etc/kms/certs/audit --checkpoint https://other-kms.example.com:8000`;

export function auditCommand(): Command {
  return new Command('audit')
    .description('the record of keys, certificates and tokens that a KMS has released')
    .addCommand(verifyCommand())
    .addCommand(tailCommand())
    .addCommand(exportCommand());
}

function readingCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .argument('[folder]', DIRECTORY)
    .option(
      '--admin <address>',
      'fetch the log from this admin URL or unix:<path>; its token is taken from DSTACK_KMS_ADMIN_TOKEN',
    )
    .option('--root-ca <file>', ROOT_CA_HELP);
}

function verifyCommand(): Command {
  return readingCommand('verify', 'is the log whole?')
    .option(
      '--checkpoint <source>',
      'answer to GetMeta: a file, or the https URL of a KMS; may be repeated',
      several,
      [],
    )
    .option(
      '--root <hex>',
      'secp256k1 public key of the root that the log must be of; after a rotation one for each log, oldest first',
      several,
      [],
    )
    .option('--partial', 'the oldest files have been moved away', false)
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', VERIFY_HELP)
    .action(async (directory: string | undefined, options: VerifyAuditOptions) => {
      const { verifyAudit } = await import('./verify.ts');
      process.exitCode = await verifyAudit(directory, options, terminalIo());
    });
}

function tailCommand(): Command {
  return readingCommand('tail', 'the last releases: who got what')
    .option('-n, --lines <number>', 'how many', '10')
    .option('-f, --follow', 'go on with new ones', false)
    .option('--json', 'print whole records, a line of JSON each', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (directory: string | undefined, options: TailOptions) => {
      const { tailAudit } = await import('./releases.ts');
      process.exitCode = await tailAudit(directory, options, terminalIo());
    });
}

function exportCommand(): Command {
  return readingCommand('export', 'releases as lines of JSON')
    .option('--app-id <hex>', 'of this application only: its id, or the first 4 or more bytes')
    .option(
      '--since <time>',
      'not before this time: ISO 8601, UTC unless it has a zone, or unix seconds. Earlier files are read only if --app-id matches nothing after it',
    )
    .option('--until <time>', 'before this time')
    .option('--partial', 'the oldest files have been moved away', false)
    .addHelpText('after', `${EXIT_STATUS} It is 1 too if no record that was read has the application of --app-id.`)
    .action(async (directory: string | undefined, options: ExportOptions) => {
      const { exportAudit } = await import('./releases.ts');
      process.exitCode = await exportAudit(directory, options, terminalIo());
    });
}
