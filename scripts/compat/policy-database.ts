// A policy in PostgreSQL, which releases store since 0.6.0: the dump of a real server, an export, and a KMS's record.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { PostgresServer } from '../../dist/bench/postgres-server.js';
import type { Checkout } from './checkout.ts';
import type { Observer } from './fleet.ts';
import { askKms, copyKeys, recordedRevisions, versionOf } from './policy-revisions.ts';
import { POLICY_ADDRESS, withFleetPorts } from './practice-fleet.ts';

const DUMP = 'database/dump.sql';
/** An export of the newest revision, with an edit that has not been imported. */
const DRAFT = 'database/draft.json';
const KEYS = 'database/keys';

/** Runs `work` with a server that has the roles of the guide, and two editors. */
export async function withServer(checkout: Checkout, work: (server: PostgresServer) => Promise<void>): Promise<void> {
  const server = await PostgresServer.start();
  try {
    server.sql(checkout.read('deploy/policy/database/roles.sql'), 'policy', {
      POSTGRES_PASSWORD_FILE: server.file('owner-password', 'unused'),
      SERVICE_PGPASS: server.file('pgpass', '*:*:policy:policy_service:unused'),
    });
    for (const editor of ['operator', 'pipeline']) server.sql(`CREATE ROLE ${editor} LOGIN IN ROLE policy_editors`);
    await work(server);
  } finally {
    await server.remove();
  }
}

/** A KMS records a revision under the URL of its policy service, so that URL is the same in every run. */
function askThroughService(checkout: Checkout, server: PostgresServer): Promise<object> {
  let answer = {};
  const ask = async (): Promise<void> => {
    answer = await askKms(checkout, KEYS, { type: 'webhook', webhook: { url: `http://${POLICY_ADDRESS}` } });
  };
  const serve = `policy serve --policy ${server.url('policy_service')} --listen ${POLICY_ADDRESS}`;
  return withFleetPorts(() => checkout.serving(serve, (output) => output.includes(POLICY_ADDRESS), ask)).then(
    () => answer,
  );
}

async function exportWithEdit(release: Checkout, server: PostgresServer, member: string): Promise<void> {
  await release.dstack(`policy export --output ${DRAFT} --policy ${server.url('operator')}`);
  writeFileSync(DRAFT, readFileSync(DRAFT, 'utf8').replace('"revision"', `${member}, $&`));
}

export async function writePolicyDatabase(release: Checkout): Promise<void> {
  mkdirSync('database');
  copyKeys(KEYS);
  await withServer(release, async (server) => {
    const edit = (login: string, words: string) => release.dstack(`policy ${words} --policy ${server.url(login)}`);
    await edit('policy_owner', 'import dev/policy.json');
    await edit('pipeline', `allow ${versionOf('revoked')} --platform tdx`);
    await edit('pipeline', `allow ${versionOf('kept')}`);
    await edit('operator', `revoke ${versionOf('revoked')}`);
    await edit('operator', 'renumber --after 7');
    await exportWithEdit(release, server, '"chainId": 1');
    await edit('operator', `import ${DRAFT}`);
    assert.ok('key' in (await askThroughService(release, server)));
    await exportWithEdit(release, server, '"allowedAdvisoryIds": ["INTEL-SA-00615"]');
    // These two commands are for psql, and its older versions lack them.
    writeFileSync(DUMP, server.dump().replaceAll(/^\\(un)?restrict .*\n/gm, ''));
  });
}

export async function readPolicyDatabase(checkout: Checkout, observer: Observer): Promise<void> {
  observer.value('the revision that a KMS has seen of a database', await recordedRevisions(checkout, KEYS));
  await withServer(checkout, async (server) => {
    server.sql(readFileSync(DUMP, 'utf8'));
    const policy = `--policy ${server.url('pipeline')}`;
    observer.value('the history of a database', await observer.command('policy history', `--from 1 ${policy}`));
    await observer.command('policy export', `--revision 3 --output database/third.json ${policy}`);
    observer.value('an earlier revision of a database', readFileSync('database/third.json', 'utf8'));

    await observer.command('policy import', `${DRAFT} ${policy}`);
    await observer.command('policy revoke', `${versionOf('kept')} ${policy}`);
    const { revisions } = await observer.command('policy history', `--from 10 ${policy}`);
    for (const { time: _time, sha256: _layout, ...edit } of revisions) observer.value('a later edit', edit);
    // The KMS gives a key only if the edited policy descends from the revision on its record.
    const answer = await askThroughService(checkout, server);
    assert.ok('key' in answer);
    observer.value('the key under the edited database', answer);
  });
}
