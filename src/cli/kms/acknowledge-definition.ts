import { type Command, Option } from 'commander';
import type { AcknowledgeOptions } from './acknowledge.js';
import { adminCommand, administer } from './admin-definition.js';

const HELP = `
Without --alarm, --archived or --clock, the command lists the alarms and changes nothing.

Exit status: 0 done, 1 refused or an alarm is listed, 2 used wrongly, 3 the KMS does not answer.`;

export function acknowledgeCommand(): Command {
  return adminCommand(
    'acknowledge',
    "clear an alarm about a peer's audit log, or make room for records; this is audited",
  )
    .addOption(new Option('--alarm <log>', 'clear the alarm about this log').conflicts(['archived', 'clock']))
    .addOption(
      new Option('--archived <folder>', 'delete the finished audit files that this copy holds').conflicts('clock'),
    )
    .option('--clock', "confirm the KMS's clock by that of this machine, so that retention catches up")
    .addHelpText('after', HELP)
    .action((options: Parameters<typeof administer>[0] & AcknowledgeOptions) =>
      administer(options, async (call) => (await import('./acknowledge.js')).acknowledge(call, options)),
    );
}
