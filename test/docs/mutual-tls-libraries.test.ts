import { chownSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { postgresProgram, SERVER_USER } from '../../bench/postgres-server.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';
import { scratch } from '../support/native/addon.ts';
import { root } from '../support/packed-package.ts';
import { follow, type Shell } from '../support/page.ts';
import { postgres } from '../support/postgres.ts';
import { requireProgram } from '../support/require-program.ts';

it('grpc-js, fetch and pg reach the named application and no other', async (context) => {
  requireProgram(context, 'jq');
  const database = await postgres(context);
  const folder = await scratch();
  mkdirSync(join(folder, 'node_modules/@dstack'), { recursive: true });
  symlinkSync(join(root, 'sdk/typescript'), join(folder, 'node_modules/@dstack/sdk'));
  for (const name of ['@grpc', 'pg']) symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name));
  const svids = join(database.folder, 'svid');
  mkdirSync(svids);
  if (SERVER_USER !== null) chownSync(svids, SERVER_USER.uid, SERVER_USER.gid);

  let isConfigured = false;
  async function before(command: string, shell: Shell): Promise<void> {
    if (isConfigured || !command.includes('pg-client.mjs')) return;
    isConfigured = true;
    const written = (name: string): string => readFileSync(join(folder, name), 'utf8');
    const { output: orders } = await shell.run('sh as.sh payments orders printenv PEER_APP_ID');
    const settings = [...written('postgresql.conf').matchAll(/^(\w+) = '?([^'\n]+)/gm)];
    database.sql('CREATE ROLE orders LOGIN');
    await database.configure({
      ...Object.fromEntries(settings.map(([, name, value]) => [name, value])),
      hba_file: database.file('hba.conf', written('pg_hba.conf')),
      ident_file: database.file('ident.conf', written('pg_ident.conf').replace('ORDERS_APP_ID', orders.trim())),
    });
  }

  const [first, second] = [await sparePort(), await sparePort()];
  const own = {
    'dstack dev': 'dstack dev --kms-port 0 --agent-port 0',
    '(50051,': `(${first},`,
    ":50051'": `:${first}'`,
    '(8443,': `(${second},`,
    ':8443/': `:${second}/`,
    'port: 5432': `port: ${database.port}`,
    '/run/svid': svids,
    "'pg_ctl'": `'${postgresProgram('pg_ctl')}'`,
  };
  const env = { HOME: folder, PGDATA: join(database.folder, 'data'), no_grpc_proxy: '127.0.0.1' };
  onTestFinished(await follow('docs/guides/mutual-tls-libraries.md', { folder, env, own, before }));
}, 120_000);
