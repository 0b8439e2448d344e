import { Command } from 'commander';
import { epochArgument, hexArgument, hexArguments } from '../option-values.js';
import type { PolicyOptions } from './command.js';

const EXIT_STATUS =
  'Exit status: 0 done, 1 refused, nothing to revoke or the file has mistakes, 2 unreadable or used wrongly.';

export function policyCommand(): Command {
  const allow = editCommand('allow', 'give keys to a version of an application, or allow an OS image')
    .option('--app-id <hex>', 'the application (default: that in expect.json beside the file)', hexArgument(20))
    .option(
      '--os-image <hash>',
      'an OS image, for this application or else for all; may be repeated',
      hexArguments(32),
      [],
    )
    .option('--device <id>', 'confine the application to listed devices; may be repeated', hexArguments(32), []);
  const revoke = editCommand('revoke', 'refuse a version, an application or an OS image from its next start')
    .option('--app-id <hex>', 'only in this application; without a version, all of its versions', hexArgument(20))
    .option('--os-image <hash>', 'an OS image, wherever it is listed; may be repeated', hexArguments(32), []);
  const list = fileCommand('list', 'print what the policy allows').action(async (options: PolicyOptions) => {
    const [{ listPolicy }, { runCommand }] = await load();
    await runCommand(options.json, () => listPolicy(options, process.stdout.isTTY));
  });
  const stay = epochCommand('stay', 'keep applications on their root when the next one is activated')
    .option('--app-id <hex>', 'the application (default: all that do not stay yet)', hexArgument(20))
    .option('--root-epoch <number>', 'the root that they boot under; needed after an activation', epochArgument);
  const move = epochCommand('move', 'end the stay of an application, so that it follows the current root');
  const leaked = epochCommand('leaked', 'give an application new keys, and refuse all its versions so far for good');
  for (const command of [move, leaked]) command.requiredOption('--app-id <hex>', 'the application', hexArgument(20));
  return new Command('policy')
    .description('the policy file of a KMS')
    .addCommand(allow)
    .addCommand(revoke)
    .addCommand(stay)
    .addCommand(move)
    .addCommand(leaked)
    .addCommand(list);
}

const load = () => Promise.all([import('./command.js'), import('../run-command.js')]);

function editCommand(name: 'allow' | 'revoke', description: string): Command {
  return fileCommand(name, description)
    .argument('[file]', 'app-compose.json of the version')
    .option('--compose-hash <hash>', 'the version, in place of its file', hexArgument(32))
    .option('--dry-run', 'show the change, and write nothing', false)
    .action(async (file: string | undefined, options: PolicyOptions) => {
      const [commands, { runCommand }] = await load();
      await runCommand(options.json, () => commands[name](file, options));
    });
}

function epochCommand(name: 'stay' | 'move' | 'leaked', description: string): Command {
  return fileCommand(name, description)
    .option('--dry-run', 'show the change, and write nothing', false)
    .action(async (options: PolicyOptions & { appId: string }) => {
      const [commands, { runCommand }] = await Promise.all([import('./epochs.js'), import('../run-command.js')]);
      await runCommand(options.json, () => commands[name](options));
    });
}

function fileCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .option('-p, --policy <file>', 'the policy file (default: that of `dstack dev` in $DSTACK_DEV_DIR)')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', `\n${EXIT_STATUS}`);
}
