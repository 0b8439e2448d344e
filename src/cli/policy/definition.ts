import { Command, InvalidArgumentError, Option } from 'commander';
import { readGcpProject } from '../../attestation/platform-rules.ts';
import { PLATFORMS } from '../../attestation/tee-variant.ts';
import { readEnum } from '../../lib/encoding/enum.ts';
import { limitCommandHeap } from '../../daemon/heap-limits.ts';
import type { CommandResult } from '../command-result.ts';
import { epochArgument, hexArguments, once, oneHexArgument, optionValue, several } from '../option-values.ts';
import { addNewKeysOptions, freshDiskOption, addRootEvidenceOptions } from '../shared-options.ts';
import type { AskFleet } from './confirmation.ts';
import type { HistoryOptions } from './history.ts';
import type { ExportOptions, ImportOptions } from './transfer.ts';
import type { PolicyOptions } from './options.ts';
import type { EditResult } from './run-edit.ts';
import type { ServeOptions } from './serve.ts';
import type { SetupOptions } from './setup/setup.ts';

/** Each command requires those of these options that it reads. */
type Options = PolicyOptions & { appId: string; rootEpoch: number; to: number; measurement: string[]; all?: true };

/** The options of a command for a database, before --policy has its default. */
type Given<Needed> = Omit<Needed, 'policy'> & { policy?: string; json: boolean };

const DEFAULT_FILE = '(default: that of `dstack dev` in $DSTACK_DEV_DIR, or else that of ./fleet.toml)';
const EXIT_STATUS =
  'Exit status: 0 done, 1 refused, nothing to revoke or the file has mistakes, 2 unreadable or used wrongly,\n3 the database does not answer, 4 a revocation is saved, but not known to be in force in the fleet.';

const platformArgument = optionValue((text) => readEnum(text, PLATFORMS));
const projectArgument = optionValue(readGcpProject);

function platformOption(purpose: string): Option {
  return new Option('--platform <name>', `${purpose}: ${PLATFORMS.join(', ')}; may be repeated`).argParser(
    (text, before?: readonly string[]) => several(platformArgument(text), before),
  );
}

function projectOption(): Option {
  return new Option('--gcp-project <number>', 'the same for a Google Cloud project; may be repeated').argParser(
    (text, before?: readonly string[]) => several(projectArgument(text), before),
  );
}

/** @param askFleet null in a program without the fleet commands */
export function policyCommand(askFleet: AskFleet | null): Command {
  const confirmed = confirming(askFleet);
  const allow = versionCommand(
    'allow',
    'give keys to a version of an application, or allow an OS image',
    async (options, file) => (await commands()).allow(file, options),
  )
    .option('--app-id <hex>', 'the application (default: that in expect.json beside the file)', oneHexArgument(20))
    .option(
      '--os-image <hash>',
      'an OS image, for this application or else for all; may be repeated',
      hexArguments(32),
      [],
    )
    .option('--device <id>', 'confine the application to listed devices; may be repeated', hexArguments(32), [])
    .addOption(platformOption('add to the only platforms of the application'))
    .addOption(projectOption())
    .addOption(freshDiskOption());
  const revoke = versionCommand(
    'revoke',
    'refuse a version, an application or an OS image from its next start',
    confirmed(async (options, file) => (await commands()).revoke(file, options)),
  )
    .option('--app-id <hex>', 'only in this application; without a version, all of its versions', oneHexArgument(20))
    .option('--os-image <hash>', 'an OS image, wherever it is listed; may be repeated', hexArguments(32), [])
    .addOption(platformOption('with --app-id, refuse only this platform'))
    .addOption(projectOption());
  const list = new Command('list')
    .description('print what the policy allows')
    .option('-p, --policy <file>', `the policy file, or its database's URL ${DEFAULT_FILE}`, once)
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', `\n${EXIT_STATUS}`)
    .action((options: PolicyOptions) =>
      run(options.json, async () =>
        (await commands()).listPolicy((await defaults()).withFleetPolicy(options), process.stdout.isTTY),
      ),
    );
  const policy = new Command('policy').description('the policy of a KMS, in a file or in PostgreSQL');
  const edits = [allow, revoke, ...epochCommands(confirmed), ...kmsCommands(confirmed), renumberCommand()];
  for (const command of edits) command.hook('preAction', limitCommandHeap);
  for (const command of [...edits, list, ...databaseCommands(), setupCommand(), serveCommand()])
    policy.addCommand(command);
  return policy;
}

const defaults = () => import('./options.ts');
const commands = () => import('./command.ts');
const epochs = () => import('./epochs.ts');
const kms = () => import('./kms-and-roots.ts');

type Act<Result = CommandResult> = (options: Options, file?: string) => Promise<Result>;
type Confirmed = (act: Act<EditResult>) => Act;

/** Makes a command that takes something away wait until the replicas follow it. */
function confirming(askFleet: AskFleet | null): Confirmed {
  return (act) => async (options, file) => {
    const saved = await act(options, file);
    return (await import('./confirmation.ts')).confirmInForce(saved, options, askFleet);
  };
}

function epochCommands(confirmed: Confirmed): Command[] {
  const appId = ['--app-id <hex>', 'the application', oneHexArgument(20)] as const;
  return [
    keysCommand('stay', 'keep applications on their root when the next one is activated', async (options) =>
      (await epochs()).stay(options),
    )
      .option('--app-id <hex>', 'the application (default: all that do not stay yet)', oneHexArgument(20))
      .option('--root-epoch <number>', 'the root that they boot under; needed after an activation', epochArgument),
    keysCommand('move', 'end the stay of an application, so that it follows the current root', async (options) =>
      (await epochs())[options.all ? 'moveAll' : 'move'](options),
    )
      .option(...appId)
      .addOption(new Option('--all', 'end every stay, as after the leak of a root').conflicts('appId'))
      .hook('preAction', (move) => {
        if (!('appId' in move.opts() || 'all' in move.opts())) move.error('error: give --app-id <hex> or --all');
      }),
    keysCommand('app-epoch', 'give an application new keys', async (options) => (await epochs()).appEpoch(options))
      .requiredOption(...appId)
      .requiredOption('--to <number>', 'its new app epoch', epochArgument),
    editCommand(
      'leaked',
      'give an application new keys, and refuse all its versions so far for good',
      confirmed(async (options) => (await epochs()).leaked(options)),
    )
      .requiredOption(...appId)
      .option(
        '--to <number>',
        'its new app epoch, so that a repetition raises nothing (default: the next)',
        epochArgument,
      ),
  ];
}

function kmsCommands(confirmed: Confirmed): Command[] {
  const hashes = hexArguments(32);
  const rootEpoch = ['--root-epoch <number>', 'the number of the root; the first is 0', epochArgument] as const;
  return [
    editCommand('allow-kms', 'let a machine run as a KMS, and get the root keys', async (options) =>
      (await kms()).allowKms(options),
    )
      .requiredOption('--measurement <hex>', 'its mr_aggregated, computed by yourself; may be repeated', hashes)
      .option('--os-image <hash>', 'its OS image, which applications may then use too; may be repeated', hashes)
      .addOption(platformOption('add to the only platforms of all KMSs'))
      .addOption(projectOption()),
    editCommand(
      'revoke-kms',
      'refuse a machine as a KMS',
      confirmed(async (options) => (await kms()).revokeKms(options)),
    ).requiredOption('--measurement <hex>', 'its mr_aggregated; may be repeated', hashes),
    addRootEvidenceOptions(
      editCommand(
        'register-root',
        'list the public keys of a root that a KMS of the policy has made',
        async (options, file = '') => (await kms()).registerRoot(file, options),
      )
        .argument('<file>', 'the output of `dstack kms bootstrap --json` or `dstack kms epochs create --json`')
        .requiredOption(...rootEpoch)
        .option(
          '-c, --config <file>',
          "the KMS's configuration or fleet.toml (default: that of the policy's fleet or `dstack dev`)",
          once,
        ),
    ),
    keysCommand(
      'activate-root',
      'make a registered root the current one, once every replica holds it',
      async (options) => (await kms()).activateRoot(options),
    ).requiredOption(...rootEpoch),
    editCommand(
      'withdraw-root',
      'remove a root that was never activated',
      confirmed(async (options) => (await kms()).withdrawRoot(options)),
    ).requiredOption(...rootEpoch),
  ];
}

function revisionArgument(text: string): number {
  if (!/^[1-9]\d{0,9}$/.test(text)) throw new InvalidArgumentError('It is no revision, such as 1 or 25.');
  return Number(text);
}

function renumberCommand(): Command {
  return editCommand('renumber', 'give the policy its next revision, as after an edit by hand', async (options) =>
    (await import('./renumber.ts')).renumber(options),
  ).option(
    '--after <number>',
    'the revision that the KMSs have seen and the policy has lost; repeat its edits first',
    revisionArgument,
  );
}

function databaseCommands(): Command[] {
  const command = (name: string, description: string): Command =>
    new Command(name)
      .description(description)
      .option(
        '-p, --policy <url>',
        'the database, such as postgresql://db.example.com/policy (default: that of ./fleet.toml)',
        once,
      )
      .option('--json', 'print the result as JSON', false)
      .addHelpText('after', '\nExit status: 0 done, 1 refused, 2 used wrongly, 3 the database does not answer.');
  const named = async <Parsed extends { policy?: string }>(options: Parsed) =>
    (await defaults()).withFleetDatabase(options);
  const transfer = () => import('./transfer.ts');
  return [
    command('import', 'store a file as the first revision of a database, or an edited export as its next')
      .argument('<file>', 'the policy file')
      .option('--replace <number>', 'the newest revision, whose edits the file may undo', revisionArgument)
      .option('--dry-run', 'show the change, and write nothing', false)
      .action((file: string, options: Given<ImportOptions>) =>
        run(options.json, async () => (await transfer()).importPolicy(file, await named(options))),
      ),
    command('export', 'write a revision of a database to a file')
      .requiredOption('-o, --output <file>', 'the file to write')
      .option('--revision <number>', 'the revision (default: the newest)', revisionArgument)
      .action((options: Given<ExportOptions>) =>
        run(options.json, async () => (await transfer()).exportPolicy(await named(options))),
      ),
    command('history', 'show who has changed what in a database, and when')
      .option('--from <number>', 'the earliest revision to show (default: the last 20)', revisionArgument)
      .action((options: Given<HistoryOptions>) =>
        run(options.json, async () => (await import('./history.ts')).showHistory(await named(options))),
      ),
  ];
}

function setupCommand(): Command {
  return new Command('setup')
    .description('write the files of a policy service with its database, or renew their certificates')
    .argument('<name...>', 'the DNS names or IP addresses of the service')
    .option('--editor <login>', 'set a database up, with this first editor (default: only certificates)', loginArgument)
    .option('--from <file>', 'the first revision of that database (default: an empty policy)', once)
    .option('--database <name>', "a name of the database; may be repeated (default: the service's)", several)
    .option('--json', 'print the result as JSON', false)
    .addHelpText(
      'after',
      '\nIt writes pins.pem, secrets/ and policy-server/ in the current folder. Repeated, it only renews the certificates.\nExit status: 0 done, 1 refused, 2 unreadable or used wrongly, 3 another run is under way.',
    )
    .action((service: string[], options: SetupOptions & { json: boolean }) =>
      run(options.json, async () => (await import('./setup/setup.ts')).setUpPolicy(service, options, new Date())),
    );
}

function loginArgument(text: string, before?: string): string {
  if (!/^[a-z][a-z0-9_]{0,62}$/.test(text))
    throw new InvalidArgumentError('It must begin with a lower-case letter, and have only those, digits and _.');
  if (/^(pg_.*|postgres|public|none|standby|policy_(owner|service|editors))$/.test(text))
    throw new InvalidArgumentError('The database needs that name for a role of its own.');
  return once(text, before);
}

function serveCommand(): Command {
  return new Command('serve')
    .description('run a policy service that answers every KMS from one policy')
    .requiredOption('-p, --policy <file>', "the policy file, or its database's URL; an edit applies at once", once)
    .requiredOption('--listen <address>', 'such as 0.0.0.0:8443 or [::]:8443', listenArgument)
    .option('--cert <file>', 'its TLS certificate and chain, PEM; needed except on loopback')
    .option('--key <file>', 'the private key of that certificate, PEM')
    .action((options: ServeOptions) => run(false, async () => (await import('./serve.ts')).servePolicy(options)));
}

function listenArgument(text: string): ServeOptions['listen'] {
  const [, name, ipv6, port] = /^(?:([\w.-]+)|\[([0-9a-f:.]+)\]):(\d{1,5})$/i.exec(text) ?? [];
  const host = name ?? ipv6;
  if (host === undefined || Number(port) > 65_535)
    throw new InvalidArgumentError('It is no host and port, such as 0.0.0.0:8443.');
  return { host, port: Number(port) };
}

function versionCommand(name: string, description: string, act: Act): Command {
  return editCommand(name, description, act)
    .argument('[file]', 'app-compose.json of the version')
    .option('--compose-hash <hash>', 'the version, in place of its file', oneHexArgument(32));
}

/** An edit that may give applications new keys. */
function keysCommand(name: string, description: string, act: Act): Command {
  return addNewKeysOptions(editCommand(name, description, act));
}

function editCommand(name: string, description: string, act: Act): Command {
  const command = new Command(name);
  return command
    .description(description)
    .option('-p, --policy <file>', `the policy file, or its database's URL ${DEFAULT_FILE}`, once)
    .option('--json', 'print the result as JSON', false)
    .option('--dry-run', 'show the change, and write nothing', false)
    .addHelpText('after', `\n${EXIT_STATUS}`)
    .action(() =>
      run(command.opts<Options>().json, async () =>
        act((await defaults()).withFleetPolicy(command.opts<Options>()), command.args[0]),
      ),
    );
}

async function run(json: boolean, act: () => Promise<CommandResult>): Promise<void> {
  await (await import('../run-command.ts')).runCommand(json, act);
}
