import { homedir } from 'node:os';
import { join } from 'node:path';
import { Command, InvalidArgumentError, Option, type ParseOptionsResult } from 'commander';
import { several } from '../option-values.ts';
import type { DevOptions } from './run.ts';

/**
 * In the home folder: the same keys wherever it is started, in no repository, and a short path for the sockets. Asked for
 * when it is needed, since users of containers may have no home.
 */
const homeDirectory = ({ onboard, replicas }: DevOptions): string =>
  join(homedir(), onboard ? '.dstack-onboard' : replicas ? '.dstack-fleet' : '.dstack-dev');

const MORE_HELP = `
With a command, the system gets free ports and a new folder, unless options name them. The command
runs with the variables of \`dstack dev env\`, once the containers' health checks have passed. Its exit
status is the result; 125 means that the system or a container failed.

Examples:
  dstack dev --compose docker-compose.yaml --up --secrets .env
  dstack dev --compose docker-compose.yaml -- pytest`;

/** Only words behind `--` are a command to run, so a misspelt subcommand is an error, and `-- env` is the program. */
class DevCommand extends Command {
  argv: readonly string[] = [];

  override parseOptions(args: string[]): ParseOptionsResult {
    const end = args.includes('--') ? args.indexOf('--') : args.length;
    this.argv = args.slice(end + 1);
    return super.parseOptions(args.slice(0, end));
  }
}

export function devCommand(): Command {
  const dev = new DevCommand('dev');
  return dev
    .usage('[options] [-- program [arguments...]]')
    .summary('a KMS and a guest agent on this machine, without a TEE')
    .description('Run a KMS and a guest agent on simulated hardware. Their keys stay the same at every start.')
    .addOption(
      new Option(
        '--compose <file>',
        'run an agent for this Docker Compose file or app-compose.json, and upgrade it when the file is saved; may be repeated',
      )
        .argParser(several)
        .conflicts('once'),
    )
    .option('--up', "also run those files' containers on your Docker Engine, as a guest would", false)
    .option('--secrets <file>', 'with --up: seal this .env file for them (default: open .sealed-env beside each file)')
    .addOption(
      new Option('--platform <name>', 'what the application runs on')
        .choices(['tdx', 'gcp-tdx', 'nitro', 'nitro-tpm', 'sev-snp'])
        .default('tdx'),
    )
    .option('--gpus <count>', 'give its machine 1 to 8 simulated NVIDIA GPUs', upToEight)
    .option(
      '--image-document <n>',
      'tdx, sev-snp: verify its OS image by measurement documents; that for TDX has version 3 or 4',
      documentVersion,
    )
    .addOption(directoryOption())
    .option(
      '--onboard',
      'wait for your Onboard.Bootstrap and /finish; without --dir, in ~/.dstack-onboard, which is emptied first',
      false,
    )
    .option('--chain', "keep the policy in contracts on a local chain; needs Foundry's anvil", false)
    .addOption(
      new Option('--replicas <count>', 'practise `dstack fleet` on 1 to 8 KMSs; without --dir, in ~/.dstack-fleet')
        .argParser(upToEight)
        .conflicts(['once', 'onboard', 'chain', 'platform']),
    )
    .option('--kms-port <port>', 'port of the KMS; 0 takes a free one (default: 12001)', port)
    .option('--agent-port <port>', 'port of the external HTTPS listener of the guest agent (default: 8090)', port)
    .option('--once', 'exercise every documented call in a folder of its own, then exit', false)
    .addCommand(envCommand())
    .addHelpText('after', MORE_HELP)
    .action(async (options: DevOptions) => {
      if (options.up && options.compose === undefined) dev.error('error: --up needs --compose');
      if (options.secrets !== undefined && !options.up) dev.error('error: --secrets needs --up');
      if (options.once && dev.argv.length > 0) dev.error('error: --once runs its own checks, and no program');
      (await import('./quick-loading.ts')).loadQuickly();
      const { runDev } = await import('./run.ts');
      await runDev(options, dev.argv, homeDirectory(options));
    });
}

function envCommand(): Command {
  return new Command('env')
    .description('print shell commands that make SDKs and `dstack` use it: eval "$(dstack dev env)"')
    .addOption(directoryOption())
    .action(async (_options: unknown, command: Command) => {
      const options = command.optsWithGlobals<DevOptions>();
      const { printEnvironment } = await import('./run.ts');
      printEnvironment(options.dir ?? homeDirectory(options));
    });
}

function directoryOption(): Option {
  return new Option('--dir <path>', 'where its configuration, keys, sockets and logs are (default: ~/.dstack-dev)');
}

function upToEight(text: string): number {
  if (!/^[1-8]$/.test(text)) throw new InvalidArgumentError('not a number of 1 to 8');
  return Number(text);
}

function documentVersion(text: string): number {
  if (!/^[34]$/.test(text)) throw new InvalidArgumentError('neither 3 nor 4');
  return Number(text);
}

function port(text: string): number {
  const number = Number(text);
  if (!/^\d+$/.test(text) || number > 65_535) throw new InvalidArgumentError('not a port');
  return number;
}
