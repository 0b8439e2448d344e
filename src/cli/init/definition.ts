import { Command, Option } from 'commander';
import { hexArgument, hexArguments } from '../option-values.ts';
import type { InitOptions } from './command.ts';

const MORE_HELP = `
allowed_envs gets the variables that the Compose file interpolates, or lists under environment
without a value. Other settings come from dstack-app.toml beside it. An existing expect.json keeps
its application id, and an existing app-compose.json what was added to it by hand. Without --root-ca,
the KMS and OS image are those of \`dstack dev\` in $DSTACK_DEV_DIR, else those under [production].
That table also names where the application may run: platforms (default: ["tdx"]), or gcp_projects.
For production it refuses code that the compose hash does not fix, such as an image without a digest.
For gRPC, mutual TLS and tokens on a stock OS image, add the service that --print-agent prints.
A first version for production gets a random id. Where the files may be another application's,
choose --app-id or --new-id; --force does not answer that question.

Exit status: 0 done, 1 unfit for a machine or for production, a file would be overwritten or an id
must be chosen, 2 unreadable or used wrongly.`;

interface OwnOptions {
  readonly json: boolean;
  readonly printAgent?: string;
}

export function initCommand(): Command {
  return new Command('init')
    .description('make app-compose.json and expect.json from a Docker Compose file')
    .argument('[file]', 'default: compose.yaml or docker-compose.yaml, also as .yml')
    .option('--root-ca <file>', 'KMS to pin: its CA certificate, or its `ca_pubkey` in hex')
    .option('--production', 'use [production] of dstack-app.toml in a shell of `dstack dev` too', false)
    .option('--os-image <hash>', 'OS image for verifiers to accept; may be repeated', hexArguments(32), [])
    .option('--gpus <count>', 'number of GPUs for verifiers to demand')
    .option('--app-id <hex>', 'id of an application that exists already', hexArgument(20))
    .addOption(
      new Option('--new-id', 'take a new id, and so new keys, as a copy of a project must').conflicts([
        'appId',
        'keepPrevious',
      ]),
    )
    .option('--keep-previous', 'let verifiers accept the earlier compose hashes too, during a rollout', false)
    .option('-o, --output <dir>', 'folder for both files (default: that of the Compose file)')
    .option('-f, --force', 'replace files that differ', false)
    .option('--print-agent <image>', 'only print the Compose service that runs our agent from this image')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', MORE_HELP)
    .action(async (file: string | undefined, options: InitOptions & OwnOptions) => {
      const [{ init }, { runCommand }] = await Promise.all([import('./command.ts'), import('../run-command.ts')]);
      const { printAgent } = options;
      if (printAgent !== undefined) {
        const { printAgentService } = await import('./agent-service.ts');
        return runCommand(options.json, async () => printAgentService(printAgent));
      }
      // Users of Compose write `-f <file>` to name the file, and do not mean to replace anything.
      const { argv } = process;
      const namesFile = file !== undefined && argv.some((word, at) => word === '-f' && argv[at + 1] === file);
      const force = namesFile ? argv.includes('--force') : options.force;
      await runCommand(options.json, (io) => init(file, { ...options, force }, io));
    });
}
