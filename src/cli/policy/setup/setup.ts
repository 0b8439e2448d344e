// `dstack policy setup`: all files of a policy service with a database, or only its certificates. It uses no network.
import { isIPv6 } from 'node:net';
import { CommandError } from '../../../lib/errors/command-error.ts';
import type { CommandResult } from '../../command-result.ts';
import { withEditLock } from '../edit-lock.ts';
import { firstRevision } from '../transfer.ts';
import { openAuthority } from './authority.ts';
import { hasComposeFile, isSetUp, writeDatabaseFiles } from './database-files.ts';
import { EDITOR_PGPASS, makePrivateFolder, PINS, SERVER } from './files.ts';
import {
  earlierDatabases,
  readServerName,
  type ServerNames,
  serverNames,
  writeCertificates,
} from './server-certificates.ts';

export interface SetupOptions {
  readonly editor?: string;
  readonly from?: string;
  readonly database?: readonly string[];
}

const RENEWALS = 'docs/guides/renewals.md';

/** @param service the DNS names and IP addresses of the service */
export async function setUpPolicy(
  service: readonly string[],
  options: SetupOptions,
  now: Date,
): Promise<CommandResult> {
  if (options.from !== undefined && options.editor === undefined)
    throw new CommandError('USAGE', '--from fills a new database, so give --editor too');
  const given = { service: service.map(readServerName), database: (options.database ?? []).map(readServerName) };
  await makePrivateFolder(SERVER);
  return withEditLock(SERVER, () => writeFiles(given, options, now));
}

async function writeFiles(given: ServerNames, options: SetupOptions, now: Date): Promise<CommandResult> {
  const isRenewal = isSetUp();
  const editor = isRenewal ? undefined : options.editor;
  if (editor !== undefined) assertNoDatabase();
  const first = editor === undefined ? null : firstRevision(options.from);
  const names = serverNames(given, isRenewal || editor !== undefined);

  const ca = await openAuthority(now);
  const made = [...ca.news, ...(await writeCertificates(names, ca, now))];
  if (editor !== undefined && first !== null) {
    await writeDatabaseFiles(editor, first);
    made.push(
      `Made the other files of ${SERVER}/. Its first start imports ${options.from ?? 'an empty policy'} as revision ${first.number}.`,
      `Made the password of ${editor} in ${EDITOR_PGPASS}.`,
    );
  }

  const settings =
    options.editor === undefined && ca.news.length === 0 ? [] : fleetLines(names, options.editor, ca.pins);
  const commands = hasComposeFile() ? startCommands(names) : [];
  const ignored = `Note: this folder has set its database up before, so --editor and --from had no effect. If that database has never started, you can delete ${SERVER}/ and ${EDITOR_PGPASS} to begin anew.`;
  return {
    text: [
      ...made,
      ...(settings.length === 0 ? [] : ['', 'Put these lines into fleet.toml:', '', ...settings]),
      '',
      ...(commands.length === 0
        ? [installation(names)]
        : ['Copy the files to the server, and start or reload it:', ...commands.map((command) => `  ${command}`)]),
    ],
    warnings: [...ca.warnings, ...(isRenewal && options.editor !== undefined ? [ignored] : [])],
    json: { names, fleetToml: settings.map((line) => `${line}\n`).join(''), commands, warnings: ca.warnings },
  };
}

/** On the server, a second set-up would replace the containers of the first by ones with an empty database. */
function assertNoDatabase(): void {
  const [folder] = earlierDatabases();
  if (folder !== undefined)
    throw new CommandError(
      'REFUSED',
      `${folder}/ has the certificate of a database that is set up already. To renew its certificates, leave --editor out. To set up another database, move that folder away`,
    );
}

const hostInUrl = ([name = '']: readonly string[]): string => (isIPv6(name) ? `[${name}]` : name);

function fleetLines({ service, database }: ServerNames, editor: string | undefined, pins: string): string[] {
  // Without sslmode, a database on loopback would get no TLS, which its pg_hba.conf demands.
  const query = `sslmode=verify-full&sslrootcert=${PINS}&passfile=${EDITOR_PGPASS}`;
  return [
    ...(editor === undefined ? [] : [`policy = "postgresql://${editor}@${hostInUrl(database)}/policy?${query}"`, '']),
    '[settings.core]',
    `auth_api.webhook.url = "https://${hostInUrl(service)}:8443"`,
    'auth_api.webhook.ca = """',
    ...pins.trim().split(/\r?\n/),
    '"""',
  ];
}

function startCommands({ service }: ServerNames): string[] {
  const [name = ''] = service;
  return [`scp -rp ${SERVER} ${isIPv6(name) ? `'[${name}]:'` : `${name}:`}`, `ssh ${name} sh ${SERVER}/start`];
}

const installation = ({ database }: ServerNames): string =>
  database.length === 0
    ? 'Give those two files to `dstack policy serve`, as --cert and --key. To set up a database too, repeat this command with --editor.'
    : `Install both certificates on the server: see "A server of your own" in ${RENEWALS}.`;
