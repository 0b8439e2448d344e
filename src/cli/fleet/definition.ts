// The options and help texts of `dstack fleet`. The code of a command is loaded only when that command runs.
import { Command, Option } from 'commander';
import type { AskFolder } from '../chain/explain.ts';
import { addNewKeysOptions, freshDiskOption } from '../shared-options.ts';
import { epochArgument, oneHexArgument, several } from '../option-values.ts';
import type { AskFleet } from '../policy/confirmation.ts';
import type { RotateOptions } from './commands.ts';
import type { RecoverOptions } from './backup/recover.ts';

const EXIT_STATUS =
  'Exit status: 0 done, 1 a problem, 2 used wrongly, 3 no answer, 4 you must act and then repeat the command.';
const EXIT_STATUS_OF_REPORT =
  'Exit status: 0 nothing is wrong or unchecked, 1 a problem, 2 used wrongly, 3 something could not be checked.';

export const askFleet: AskFleet = async (file, place) =>
  (await import('./policy/replicas-behind.ts')).replicasBehind(file, place);

export const askFolder: AskFolder = async (file, plan) =>
  (await import('./policy/call-accounts.ts')).accountantOf(file, plan);

export function fleetCommand(): Command {
  const rotate = subcommand('rotate', 'prepare and activate the next root, or give one application new keys')
    .option('--activate', 'make the prepared root the current one', false)
    .option('--leaked', 'the keys so far have leaked. A root is then made on new machines', false)
    .option('--revoke', 'end the steps after a leak: bar every version that had the leaked root for good', false)
    .addOption(
      new Option('--app <hex>', 'the application, in place of the root')
        .argParser(oneHexArgument(20))
        .conflicts(['activate', 'revoke']),
    )
    .option('--to <number>', 'its new app epoch', epochArgument)
    .addOption(againOption());
  return new Command('fleet')
    .description('all replicas of a KMS, as fleet.toml describes them')
    .addCommand(subcommand('status', 'compare the replicas with each other and with the file'))
    .addCommand(
      subcommand('apply', 'describe, bootstrap, join and retire machines until the fleet matches the file').addOption(
        againOption(),
      ),
    )
    .addCommand(
      subcommand('allow', 'allow the present version of these applications')
        .argument('<name...>', 'the name of a table [app.<name>]')
        .addOption(freshDiskOption())
        .addOption(againOption()),
    )
    .addCommand(
      subcommand('revoke', 'revoke versions of applications')
        .argument('<version...>', 'such as web@5d41c7a09be3, or web for all its versions')
        .addOption(againOption()),
    )
    .addCommand(subcommand('backup', 'save the roots for their holders, with policy, settings and audit logs'))
    .addCommand(addNewKeysOptions(rotate))
    .addCommand(recoverCommand());
}

function againOption(): Option {
  return new Option(
    '--again <change>',
    'propose the cancelled change with this number again, or allow this revoked version again; may be repeated',
  ).argParser((text: string, earlier: readonly (number | string)[] = []) => [
    ...earlier,
    text.includes('@') ? text : epochArgument(text),
  ]);
}

function recoverCommand(): Command {
  return new Command('recover')
    .description("bring a lost workstation's files and admin tokens back from a backup, into the current folder")
    .argument('<backup>', 'a folder that `dstack fleet backup` has made')
    .option('-i, --identity <file>', "a holder's age secret key, or - for standard input; may be repeated", several, [])
    .option('--share <file>', 'a share that a holder has made with this command; may be repeated', several, [])
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', '\nExit status: 0 done, 1 refused, 2 used wrongly, 4 more shares are needed.')
    .action(async (backup: string, options: RecoverOptions & { json: boolean }) => {
      const [{ recover }, { runCommand }] = await Promise.all([
        import('./backup/recover.ts'),
        import('../run-command.ts'),
      ]);
      await runCommand(options.json, (io) => recover(backup, options, io));
    });
}

/**
 * Defines a subcommand with the options that these six share. It runs the function `<name>Fleet` of commands.ts. With
 * --json, the steps are announced on standard error, so that standard output has only the JSON.
 */
function subcommand(name: 'status' | 'apply' | 'allow' | 'revoke' | 'backup' | 'rotate', description: string): Command {
  return new Command(name)
    .description(description)
    .option('-f, --file <file>', 'the description of the fleet', 'fleet.toml')
    .option(
      '--without <name>',
      "go on without a replica that is down or lost. With a hash in place of a name, go on although the policy has that KMS, version, OS image, device or waiting operation, which is not of this folder. With an application's name or id, go on although new replicas refuse a platform of it, or although its versions outlast a leak. With `policy`, go on although the command cannot check the policy, since you do that; may be repeated",
      several,
      [],
    )
    .option('--json', 'print the result as JSON, and the steps to standard error', false)
    .addHelpText('after', `\n${name === 'status' ? EXIT_STATUS_OF_REPORT : EXIT_STATUS}`)
    .action(async function (this: Command) {
      const options = this.opts<RotateOptions & { json: boolean }>();
      const [commands, { runCommand }] = await Promise.all([import('./commands.ts'), import('../run-command.ts')]);
      await runCommand(options.json, (io) =>
        commands[`${name}Fleet`](options, (line) => io[options.json ? 'err' : 'out'](line), this.args),
      );
    });
}
