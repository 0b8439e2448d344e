import { Argument, Command } from 'commander';
import type { ServiceName } from './check.ts';
import { printOnTerminal } from '../terminal-io.ts';

export function configCommand(): Command {
  const check = new Command('check')
    .description('whether a service would start with this configuration; lists every mistake')
    .addArgument(new Argument('<service>').choices(['kms', 'agent', 'verifier']))
    .argument('[file]', 'as for --config of the service')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', '\nExit status: 0 valid, 1 invalid, 2 unreadable or used wrongly.')
    .action(async (service: ServiceName, file: string | undefined, { json }: { json: boolean }) => {
      const { checkConfig } = await import('./check.ts');
      await printOnTerminal(json, () => checkConfig(service, file ?? null, process.env));
    });
  return new Command('config').description('configuration files of the services').addCommand(check);
}
