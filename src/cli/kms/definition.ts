import { Command } from 'commander';
import { logLevelOption, several } from '../option-values.ts';
import { printOnTerminal } from '../terminal-io.ts';
import { acknowledgeCommand, EXIT_STATUS, kmsAdminCommands } from './admin-definition.ts';
import { backupCommand, restoreCommand, verifyBackupCommand } from './backup/definition.ts';
import type { IssuerOptions } from './issuer.ts';
import type { ServerCaOptions } from './server-ca.ts';
import { limitKmsHeap } from '../../daemon/heap-limits.ts';
import { startsQuickly } from '../../lib/config/quick-start.ts';
import type { PastOptions } from './check/served-applications.ts';

export function kmsCommand(): Command {
  const command = new Command('kms')
    .enablePositionalOptions()
    .description('run the KMS: Onboard while there are no keys, then RA-TLS on the same port')
    .option('-c, --config <file>', 'TOML, or JSON unless it ends in .toml')
    .addOption(logLevelOption('info'))
    .addCommand(bootstrapCommand())
    .addCommand(finishCommand())
    .addCommand(checkCommand())
    .addCommand(issuerCommand())
    .addCommand(serverCaCommand())
    .hook('preSubcommand', async (_kms, subcommand) => {
      if (subcommand.name() !== 'issuer') return;
      const advice = (await import('./issuer.ts')).developmentAdvice();
      if (advice !== null) subcommand.showHelpAfterError(advice);
    })
    .hook('preAction', (kms, action) => {
      // Otherwise `dstack kms --config <file> drain` would drain the default KMS.
      const config: unknown = kms.getOptionValue('config');
      if (config !== undefined && action.getOptionValue('config') === undefined)
        action.setOptionValue('config', config);
    })
    .action(async ({ config, logLevel }: { config?: string; logLevel: string }) => {
      if (!startsQuickly()) await limitKmsHeap();
      const { runKms } = await import('./run.ts');
      await runKms(config ?? null, logLevel);
    });
  for (const admin of [...kmsAdminCommands(), acknowledgeCommand()]) command.addCommand(admin);
  for (const backup of [backupCommand(), verifyBackupCommand(), restoreCommand()]) command.addCommand(backup);
  return command;
}

function bootstrapCommand(): Command {
  return new Command('bootstrap')
    .description('have a new KMS make its root keys')
    .argument('<address>', 'where it is in onboard mode, such as 10.0.0.5:12001')
    .option('--domain <name>', 'DNS name or IP address for its certificate (default: that of the address)')
    .option('--json', 'print the whole answer as JSON, for `dstack verify`', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (address: string, { domain, json }: { domain?: string; json: boolean }) => {
      const { bootstrapKms } = await import('./bootstrap.ts');
      await printOnTerminal(json, () => bootstrapKms(address, domain));
    });
}

function finishCommand(): Command {
  return new Command('finish')
    .description('end onboarding, and wait until the KMS serves')
    .argument('<address>', 'the same address')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (address: string, { json }: { json: boolean }) => {
      const { finishKms } = await import('./finish.ts');
      await printOnTerminal(json, () => finishKms(address));
    });
}

function checkCommand(): Command {
  return new Command('check')
    .description('try what a KMS needs to become ready, and name what was not tried. Changes nothing')
    .option('-c, --config <file>', 'as for `dstack kms`')
    .option('--audit-log <folder>', 'the saved log of a KMS that this one replaces; may be repeated', several, [])
    .option(
      '--without <app id>',
      'an application in the logs whose platform may be refused; may be repeated',
      several,
      [],
    )
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', '\nExit status: 0 no failure in what was tried, 1 a failure, 2 unreadable or used wrongly.')
    .action(async ({ config, json, ...past }: { config?: string; json: boolean } & PastOptions) => {
      const { checkKms } = await import('./check/command.ts');
      await printOnTerminal(json, () => checkKms(config ?? null, process.env, past));
      (await import('./check/cache.ts')).leaveStalledDisks();
    });
}

function issuerCommand(): Command {
  return new Command('issuer')
    .description('write the keys that verify tokens as static files, for a web server to publish')
    .requiredOption('-k, --kms-url <url>', 'main port of the KMS')
    .requiredOption('--root-ca <file>', 'current CA certificate of the KMS, or its `ca_pubkey` in hex')
    .requiredOption('-o, --output <dir>', "the folder that is served at the issuer's URL; it gets .well-known/")
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (options: IssuerOptions & { readonly json: boolean }) => {
      const [{ writeIssuer }, { runCommand }] = await Promise.all([import('./issuer.ts'), import('../run-command.ts')]);
      await runCommand(options.json, (io) => writeIssuer(options, io));
    });
}

function serverCaCommand(): Command {
  return new Command('server-ca')
    .description('print the CA certificate under which curl and other TLS clients accept only the KMS')
    .requiredOption('-k, --kms-url <url>', 'main port of the KMS')
    .requiredOption('--root-ca <file>', 'root CA certificate of the KMS, or its `ca_pubkey` in hex')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', EXIT_STATUS)
    .action(async (options: ServerCaOptions & { readonly json: boolean }) => {
      const [{ printServerCa }, { runCommand }] = await Promise.all([
        import('./server-ca.ts'),
        import('../run-command.ts'),
      ]);
      await runCommand(options.json, (io) => printServerCa(options, io));
    });
}
