import { Command, InvalidArgumentError, Option } from 'commander';
import { endpointOption, epochArgument, several } from '../option-values.ts';
import type { RunOptions } from './environment.ts';

const MORE_HELP = `
The program replaces this process, so signals and the exit status are its own. If it is not started:
1 refused, 2 bad input, 3 the agent does not answer or has no keys, 126 not executable, 127 not found.

Example:
  dstack run --key DB_KEY=database --sealed-env .sealed-env -- node server.js`;

export function runProgramCommand(): Command {
  return new Command('run')
    .description('start a program with keys and secrets in its environment')
    .argument('<command...>', 'the program and its arguments; no shell reads them')
    .option('--key <VAR=name>', 'set VAR to the key that `dstack key get name` prints; may be repeated', several, [])
    .addOption(
      new Option('--key-encoding <name>', 'of those keys').choices(['hex', 'base64', 'base64url']).default('hex'),
    )
    .option(
      '--root-epoch <number>',
      'generation of the root keys, if not the one that the agent booted with',
      epochOfAllKeys,
    )
    .option('--app-epoch <number>', "the same for the application's keys", epochOfAllKeys)
    .option('--sealed-env <file>', 'set the variables in a file of `dstack env seal`; may be repeated', several, [])
    .option('--service <name>', 'set exactly the environment of this service of the Compose file')
    .addOption(endpointOption())
    .passThroughOptions()
    .addHelpText('after', MORE_HELP)
    .action(async (argv: [string, ...string[]], options: RunOptions) => {
      const { runWithSecrets } = await import('./command.ts');
      await runWithSecrets(argv, options);
    });
}

/** The last value would win, also for the keys that were named before it. */
function epochOfAllKeys(text: string, before: number | undefined): number {
  const epoch = epochArgument(text);
  if (before !== undefined && before !== epoch)
    throw new InvalidArgumentError(
      `It is ${before} already, for every --key. For keys of two epochs, start a second dstack run behind --.`,
    );
  return epoch;
}
