import { Command, InvalidArgumentError, Option } from 'commander';
import { printOnTerminal, terminalIo } from '../terminal-io.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import type { CommandResult } from '../command-result.ts';
import { epochArgument, hexArgument, ROOT_CA_HELP } from '../option-values.ts';
import type { RollbackOptions } from './epochs.ts';
import type { AcknowledgeOptions } from './acknowledge.ts';

export const EXIT_STATUS = '\nExit status: 0 done, 1 refused, 2 used wrongly, 3 the KMS does not answer.';

interface AdminOptions {
  readonly config?: string;
  readonly admin?: string;
  readonly rootCa?: string;
  readonly json: boolean;
}

/** Commands for the operator of a running KMS, on its machine. */
export function kmsAdminCommands(): readonly Command[] {
  return [
    adminCommand('status', 'what the KMS is doing, and why it is not ready')
      .addHelpText(
        'after',
        '\nExit status: 0 ready; 1 not ready, or a revocation may not be in force; 2 used wrongly;\n3 the KMS does not answer.',
      )
      .action((options: AdminOptions) => administer(options, async (call) => (await commands()).getKmsStatus(call))),
    adminCommand('reload', 'read configuration and policy files again, and tell what has changed')
      .addHelpText(
        'after',
        '\nExit status: 0 done, 1 a file has a mistake or needs a restart, 2 used wrongly, 3 the KMS does not answer.',
      )
      .action((options: AdminOptions) => administer(options, async (call) => (await commands()).reloadKms(call))),
    adminCommand('refused', 'machines that got no keys, with every reason and what the policy lacks')
      .argument('[app-id]', 'only applications whose id begins like this', '')
      .addHelpText(
        'after',
        '\nExit status: 0 done, 1 no refused application has that id, 2 used wrongly, 3 the KMS does not answer.',
      )
      .action((appId: string, options: AdminOptions) =>
        administer(options, async (call) => (await import('./refused.ts')).listRefused(call, appId)),
      ),
    adminCommand('drain', 'take the KMS out of service: load balancers and clients leave, calls are still answered')
      .option('--undo', 'put it back into service', false)
      .addHelpText('after', EXIT_STATUS)
      .action((options: AdminOptions & { undo: boolean }) =>
        administer(options, async (call) => (await commands()).drainKms(call, options.undo)),
      ),
    adminCommand('handover', 'let other KMSs get the root keys for a while, where core.handover is "window"')
      .requiredOption('--minutes <number>', 'from now, at most 60; 0 closes the window', minutes)
      .addHelpText('after', EXIT_STATUS)
      .action((options: AdminOptions & { minutes: number }) =>
        administer(options, async (call) => (await commands()).setHandoverWindow(call, options.minutes)),
      ),
    epochsCommand(),
  ];
}

function epochsCommand(): Command {
  const epochs = () => import('./epochs.ts');
  const exitStatus = '\nExit status: 0 no problem, 1 a problem or refused, 2 used wrongly, 3 no answer.';
  const list = adminCommand('list', 'the roots of this KMS, and the next step of a rotation')
    .option('--app-id <hex>', "check this application's epoch and leak record instead", hexArgument(20))
    .action(({ appId, ...options }: AdminOptions & { appId?: string }) =>
      administer(options, async (call) => {
        const { listEpochs, checkAppEpoch } = await epochs();
        return appId === undefined ? listEpochs(call) : checkAppEpoch(call, appId);
      }),
    );
  const create = adminCommand('create', 'make the next root; nothing uses it until the policy activates it')
    .option('--replace', 'set aside a pending root that is not registered, and make another', false)
    .option(
      '--leaked',
      'record that all earlier roots have leaked; nothing from before gets keys of the new one',
      false,
    )
    .action((options: AdminOptions & { replace: boolean; leaked: boolean }) =>
      administer(options, async (call) => (await epochs()).createEpoch(call, options.replace, options.leaked)),
    );
  const get = adminCommand('fetch', 'get the registered roots that this KMS lacks from another replica')
    .argument('<url>', 'https URL of that replica')
    .option('--token-file <file>', 'its admin token, if the URL is that of its admin port')
    .option('--ticket-file <file>', 'launch ticket, if the policy asks for one')
    .action((url: string, options: AdminOptions & { tokenFile?: string; ticketFile?: string }) =>
      administer(options, async (call) => (await epochs()).fetchEpochs(call, url, options)),
    );
  const discard = adminCommand(
    'discard',
    'set aside a pending root that is not registered and was never served',
  ).action((options: AdminOptions) => administer(options, async (call) => (await epochs()).discardEpoch(call)));
  const rollback = adminCommand('rollback', 'serve the retired keys that the policy has gone back to; this is audited')
    .option('--root-epoch <number>', 'the root epoch that the policy names now', epochArgument)
    .option('--app-id <hex>', 'an application, in place of the root', hexArgument(20))
    .option('--app-epoch <number>', 'the epoch that the policy names for it now', epochArgument)
    .option('--false-alarm', 'also forget a leak of it that an unreachable or lost replica has shown', false)
    .action((options: AdminOptions & RollbackOptions) =>
      administer(options, async (call) => (await epochs()).rollBackEpoch(call, options)),
    );
  const group = new Command('epochs').description('rotate the root keys');
  for (const command of [list, create, get, discard])
    group.addCommand(command.addHelpText('after', exitStatus), { isDefault: command === list });
  return group.addCommand(rollback);
}

const commands = () => import('./administer.ts');

/** A command that talks to a running KMS as its administrator. */
export function adminCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .option('-c, --config <file>', 'configuration of the KMS, which says where its socket is')
    .option(
      '--admin <address>',
      'unix:<path> or http URL of the KMS instead; its token is taken from DSTACK_KMS_ADMIN_TOKEN',
    )
    .option('--root-ca <file>', ROOT_CA_HELP)
    .option('--json', 'print the result as JSON', false);
}

/** Runs an `adminCommand` and sets the exit status. */
export async function administer(
  { config, admin, rootCa, json }: AdminOptions,
  run: (call: AdminCall) => Promise<CommandResult>,
): Promise<void> {
  const { createAdminCall } = await import('../shared/admin/admin-client.ts');
  const warn = terminalIo().err;
  await printOnTerminal(json, async () =>
    run(createAdminCall({ config: config ?? null, address: admin ?? null, rootCa: rootCa ?? null, warn })),
  );
}

function minutes(text: string): number {
  const value = Number(text);
  if (text.trim() === '' || !(value >= 0 && value <= 60)) throw new InvalidArgumentError('It must be from 0 to 60.');
  return value;
}

const ACKNOWLEDGE_HELP = `
Without --alarm, --archived or --clock, the command lists the alarms and changes nothing.

Exit status: 0 done, 1 refused, an alarm is listed or nothing was deleted, 2 used wrongly, 3 the KMS does not answer.`;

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
    .addHelpText('after', ACKNOWLEDGE_HELP)
    .action((options: Parameters<typeof administer>[0] & AcknowledgeOptions) =>
      administer(options, async (call) => (await import('./acknowledge.ts')).acknowledge(call, options)),
    );
}
