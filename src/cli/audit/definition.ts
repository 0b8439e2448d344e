import { Command } from 'commander';
import type { ExportOptions, TailOptions } from './releases.js';
import type { VerifyAuditOptions } from './verify.js';
import { terminalIo } from '../terminal-io.js';

const DIRECTORY =
  'folder of the log: core.audit.directory of the KMS, or `audit` in its key directory. Or a saved pod log; - for standard input';
const EXIT_STATUS =
  '\nExit status: 0 done, 1 records are damaged or missing (named on standard error), 2 unreadable or used wrongly.';

const VERIFY_HELP = `
The verdict names the record and time up to which the log is signed; changes after that cannot be detected. Whether its end
is missing shows only a checkpoint that somebody else has kept: the answer of a KMS to GetMeta contains those of its own log
and of the KMSs that it watches.

Exit status: 0 the log is whole that far, 1 it is not, 2 unreadable or used wrongly, 3 the KMS does not answer.

Example:
  dstack audit verify /etc/kms/certs/audit --checkpoint https://other-kms.example.com:8000`;

const several = (value: string, before: readonly string[]): readonly string[] => [...before, value];

export function auditCommand(): Command {
  return new Command('audit')
    .description('the record of keys, certificates and tokens that a KMS has released')
    .addCommand(verifyCommand())
    .addCommand(tailCommand())
    .addCommand(exportCommand());
}

function verifyCommand(): Command {
  return new Command('verify')
    .description('is the log whole?')
    .argument('<folder>', DIRECTORY)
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
    .action(async (directory: string, options: VerifyAuditOptions) => {
      const { verifyAudit } = await import('./verify.js');
      process.exitCode = await verifyAudit(directory, options, terminalIo());
    });
}

function tailCommand(): Command {
  return new Command('tail')
    .description('the last releases: who got what')
    .argument('<folder>', DIRECTORY)
    .option('-n, --lines <number>', 'how many', '10')
    .option('-f, --follow', 'go on with new ones', false)
    .option('--json', 'print whole records, a line of JSON each', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (directory: string, options: TailOptions) => {
      const { tailAudit } = await import('./releases.js');
      process.exitCode = await tailAudit(directory, options, terminalIo());
    });
}

function exportCommand(): Command {
  return new Command('export')
    .description('releases as lines of JSON')
    .argument('<folder>', DIRECTORY)
    .option('--app-id <hex>', 'of this application only: its id, or the first 4 or more bytes')
    .option('--since <time>', 'not before this time: ISO 8601, UTC unless it has a zone, or unix seconds')
    .option('--until <time>', 'before this time')
    .option('--partial', 'the oldest files have been moved away', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (directory: string, options: ExportOptions) => {
      const { exportAudit } = await import('./releases.js');
      process.exitCode = await exportAudit(directory, options, terminalIo());
    });
}
