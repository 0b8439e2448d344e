import { Command } from 'commander';
import { hexArgument } from '../option-values.ts';
import type { SealOptions } from './seal.ts';

const MORE_HELP = `
The public key must be signed by the KMS that the compose file pins. Anybody can seal to it, so
the result does not prove who made it.

Exit status: 0 done, 1 refused, 2 unreadable or used wrongly, 3 the KMS does not answer.`;

export function envCommand(): Command {
  const seal = new Command('seal')
    .description('encrypt a .env file so that only one application can read it')
    .argument('[file]', '- for standard input', '.env')
    .option('-k, --kms-url <url>', 'the KMS (default: that of `dstack dev`, or kms_url in dstack-app.toml)')
    .option('--compose <file>', 'the application', 'app-compose.json')
    .option('--app-id <hex>', 'its id (default: that in expect.json beside the compose file)', hexArgument(20))
    .option('--legacy', 'write the format of upstream dstack before 0.6.4', false)
    .option('-o, --output <file>', 'default: .sealed-env, or .encrypted-env with --legacy')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', MORE_HELP)
    .action(async (file: string, options: SealOptions & { readonly json: boolean }) => {
      const [{ sealFile }, { runCommand }] = await Promise.all([import('./seal.ts'), import('../run-command.ts')]);
      await runCommand(options.json, (io) => sealFile(file, options, io));
    });
  return new Command('env').description('secrets for an application').addCommand(seal);
}
