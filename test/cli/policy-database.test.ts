// The real commands and instances of the policy service, on a real PostgreSQL.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, type TestContext, vi } from 'vitest';
import { issueCertificate } from '../support/deploy/policy-certificates.ts';
import { scratch } from '../support/native/addon.ts';
import { instanceOf, policyCommand, version } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';
import { sampleOf } from '../support/sample.ts';
import { withApp } from '../support/served-policy.ts';

vi.setConfig({ testTimeout: 300_000 });
const DEPLOY = join(import.meta.dirname, '../../deploy/policy');

async function site(context: TestContext) {
  const [server, folder] = [await postgres(context), await scratch()];
  const at = (name: string): string => join(folder, name);
  writeFileSync(at('first.json'), JSON.stringify(withApp({}), null, 2));
  const policy = (words: string, expected = 0, url = server.url(), env = {}) =>
    policyCommand(`${words} --policy ${url}`, { cwd: folder, env }, expected);
  return { server, folder, at, policy };
}

/** In each round, every editor allows three versions and revokes two. All five rounds make 200 edits. */
const ROUNDS = sampleOf('rounds of editors', [1, 2, 3, 4, 5], 1).length;
const EDITS = 8 * 5 * ROUNDS;

it(`eight editors make ${EDITS} edits: none is lost, and both instances decide by each at once`, async (context) => {
  const { server, policy } = await site(context);
  await policy('import first.json');
  const instances = [await instanceOf(server.url()), await instanceOf(server.url())];
  const decisions = (hash: string) => Promise.all(instances.map((one) => one.decide(hash)));
  const kept: string[] = [];
  const editor = async (number: number): Promise<void> => {
    server.sql(`CREATE ROLE editor${number} LOGIN; GRANT SELECT, INSERT ON dstack_policy TO editor${number}`);
    const url = server.url(`editor${number}`);
    for (let step = 0; step < 3 * ROUNDS; step++) {
      const hash = version(100 * number + step + 1);
      await policy(`allow --app-id ${'00'.repeat(20)} --compose-hash ${hash}`, 0, url);
      expect(await decisions(hash)).toEqual(['allowed', 'allowed']);
      if (step % 3 === 0) kept.push(hash);
      else {
        await policy(`revoke --compose-hash ${hash}`, 0, url);
        expect(await decisions(hash)).toEqual(['refused', 'refused']);
      }
    }
  };
  await Promise.all(Array.from({ length: 8 }, (_, number) => editor(number)));

  const { revisions } = JSON.parse(await policy('history --from 2 --json'));
  expect(revisions.map(({ revision }: { revision: number }) => revision)).toEqual(
    Array.from({ length: EDITS }, (_, at) => EDITS + 1 - at),
  );
  expect(server.sql('SELECT DISTINCT count(*) FROM dstack_policy WHERE revision > 1 GROUP BY author')).toBe(
    String(EDITS / 8),
  );
  const { apps } = JSON.parse(server.sql(`SELECT document FROM dstack_policy WHERE revision = ${EDITS + 1}`));
  expect(new Set(apps['00'.repeat(20)].composeHashes)).toEqual(new Set([version(0), ...kept]));
});

it('any revision can be exported, and only an export of the newest can be imported', async (context) => {
  const { server, at, policy } = await site(context);
  expect(await policy('list', 2)).toContain('dstack policy import');
  await policy('import first.json');
  await policy('export --output stale.json');
  await policy(`revoke --compose-hash ${version(0)}`);
  const withChain = (name: string): void =>
    writeFileSync(at(name), JSON.stringify({ ...JSON.parse(readFileSync(at(name), 'utf8')), chainId: 7 }));
  withChain('stale.json');
  expect(await policy('import stale.json', 1)).toContain('would undo the edits up to revision 2');
  // A command that edits an export raises its revision, and must not make it look new.
  await policy(`allow-kms --measurement ${version(9)}`, 0, 'stale.json');
  expect(await policy('import stale.json', 1)).toContain('would undo');
  expect(await policy('import stale.json --replace 1', 1)).toContain('the newest revision is 2');
  expect(await policy('import first.json', 1)).toContain('no export of this database');
  expect(await policy('export --revision 1 --output old.json')).toContain('may allow what was revoked since');
  expect(JSON.parse(readFileSync(at('old.json'), 'utf8'))).toMatchObject({ ...withApp({}), revision: 1 });
  await policy('import old.json', 1);
  await policy('export --revision 9 --output none.json', 1);

  await policy('export --output new.json');
  withChain('new.json');
  await policy('import new.json --dry-run');
  expect(server.sql('SELECT count(*) FROM dstack_policy')).toBe('2');
  await policy('import new.json');
  expect(JSON.parse(await policy('history --json')).revisions).toMatchObject([
    { revision: 3, parent: 2, author: 'postgres', added: [expect.stringContaining('chainId')], removed: [] },
    { revision: 2, parent: 1, removed: expect.arrayContaining([expect.stringContaining(version(0))]) },
    { revision: 1, parent: 0 },
  ]);
});

it('no import allows a version again that had leaked keys', async (context) => {
  const { at, policy } = await site(context);
  await policy('import first.json');
  await policy('export --output old.json');
  await policy('export --output marked.json');
  const marked = {
    ...JSON.parse(readFileSync(at('marked.json'), 'utf8')),
    apps: {},
    leakedComposeHashes: [version(0)],
  };
  writeFileSync(at('marked.json'), JSON.stringify(marked));
  await policy('import marked.json');
  expect(await policy('import old.json --replace 2', 1)).toContain('had keys that leaked');
  await policy(`revoke --compose-hash ${version(0)}`, 0, 'old.json');
  expect(await policy('import old.json --replace 2')).toContain('takes away a leak record');
});

it('an import after a restore undoes no later revocation or leak, and succeeds once the file repeats them', async (context) => {
  const { server, policy } = await site(context);
  const app = `--app-id ${'00'.repeat(20)}`;
  await policy('import first.json');
  await policy(`allow-kms --measurement ${version(8)}`);
  const dump = server.dump();
  await policy(`allow-kms --measurement ${version(9)}`);
  await policy('export --output lost.json');
  server.sql(dump);
  await policy(`revoke-kms --measurement ${version(8)}`);
  await policy(`allow --os-image ${version(7)}`);
  expect(await policy('import lost.json --replace 4 --dry-run')).toContain('its import undoes them');
  expect(await policy('import lost.json --replace 4', 1)).toContain(`- kms.mrAggregated ${version(8)}`);
  await policy(`revoke-kms --measurement ${version(8)}`, 0, 'lost.json');

  await policy(`leaked ${app}`);
  const [, mark = ''] =
    /policy (leaked .*) --policy lost.json\n/.exec(await policy('import lost.json --replace 5', 1)) ?? [];
  expect(server.sql('SELECT count(*) FROM dstack_policy')).toBe('5');
  await policy(mark, 0, 'lost.json');
  expect(await policy('import lost.json --replace 5')).toContain(`+ osImages ${version(7)}`);
  const listed = await policy('list');
  expect(listed).toContain(`leak.composeHashes ${version(0)}`);
  expect(listed).not.toContain(`00.composeHashes ${version(0)}`);
  expect(listed).toContain(version(9));
  expect(listed).not.toContain(version(8));
});

it('no edit is made while two servers of the URL are primaries', async (context) => {
  const { server, policy } = await site(context);
  const other = await postgres(context);
  await policy('import first.json');
  const urlWith = (host: string): string => server.url().replace('/policy', `,${host}/policy`);
  const revocation = `revoke --compose-hash ${version(0)}`;
  expect(await policy(revocation, 3, urlWith(`127.0.0.1:${other.port}`))).toContain('more than one primary');
  await policy(revocation, 0, urlWith(`localhost:${server.port}`));
  await other.kill();
  expect(await policy('renumber --after 1', 0, urlWith(`127.0.0.1:${other.port}`))).toContain(
    `${other.port}, was not checked`,
  );
});

it('an instance answers 503 while there is no policy, and for a row that is not what it says', async (context) => {
  const { server, policy } = await site(context);
  const instance = await instanceOf(server.url());
  expect(await instance.decide(version(0))).toBe(503);
  await policy('import first.json');
  await expect.poll(() => instance.decide(version(0))).toBe('allowed');
  server.sql(`INSERT INTO dstack_policy (revision, parent, given_up, hash, document)
    SELECT 2, 1, 0, hash, replace(document, '"revision": 1', '"revision": 2, "chainId": 1') FROM dstack_policy`);
  expect(await instance.decide(version(0))).toBe(503);
});

it('the shipped roles and rules: TLS is verified, nobody has a needless right, and no password is shown', async (context) => {
  const { server, folder, at, policy } = await site(context);
  const { cert, key } = issueCertificate(folder);
  const copied = (name: string, from: string): string => server.file(name, readFileSync(from, 'utf8'));
  const PASSWORDS = { policy_owner: 'owner-secret', policy_service: 'service-secret', alice: 'alice-secret' };
  const pgpass = Object.entries(PASSWORDS).map(([user, password]) => `*:*:policy:${user}:${password}\n`);
  writeFileSync(at('pgpass'), pgpass.join(''), { mode: 0o600 });
  server.sql(readFileSync(join(DEPLOY, 'database/roles.sql'), 'utf8'), 'policy', {
    POSTGRES_PASSWORD_FILE: server.file('owner-password', `${PASSWORDS.policy_owner}\n`),
    SERVICE_PGPASS: server.file('pgpass', String(pgpass[1])),
  });
  server.sql(`CREATE ROLE alice LOGIN IN ROLE policy_editors PASSWORD '${PASSWORDS.alice}'`);
  await server.configure({
    ssl: 'on',
    ssl_cert_file: copied('cert.pem', cert),
    ssl_key_file: copied('key.pem', key),
    hba_file: copied('hba.conf', join(DEPLOY, 'database/pg_hba.conf')),
  });
  const urlOf = (user: string, ca = 'pins.pem') => `${server.url(user)}?sslmode=verify-full&sslrootcert=${at(ca)}`;
  const env = { PGPASSFILE: at('pgpass') };
  const revocation = `revoke --compose-hash ${version(0)}`;

  await policy('import first.json', 1, urlOf('alice'), env);
  await policy('import first.json', 0, urlOf('policy_owner'), { PGPASSWORD: PASSWORDS.policy_owner });
  const instance = await instanceOf(urlOf('policy_service'), env);
  expect(await instance.decide(version(0))).toBe('allowed');
  const said = [
    await policy(revocation, 1, urlOf('policy_service'), env),
    await policy(revocation, 1, urlOf('alice'), { PGPASSWORD: 'wrong-secret' }),
    await policy(revocation, 1, urlOf('alice')),
    await policy(revocation, 1, server.url('alice'), env),
    await policy(revocation, 2, server.url('alice:alice-secret'), env),
    await policy(revocation, 3, urlOf('alice', 'secrets/policy-ca/spare-ca.pem'), {
      ...env,
      NODE_TLS_REJECT_UNAUTHORIZED: '0',
    }),
    await policy(revocation, 3, urlOf('alice').replace('127.0.0.1', 'localhost'), env),
    await policy(revocation, 0, urlOf('alice'), env),
  ];
  expect(said).toEqual(
    [
      'permission denied',
      'password authentication failed',
      '.pgpass',
      'no encryption',
      'must have no password',
      'certificate',
      'does not match',
      'stored revision 2',
    ].map((words) => expect.stringContaining(words)),
  );
  expect(await instance.decide(version(0))).toBe('refused');
  expect(said.join() + instance.log()).not.toContain('-secret');

  const asAlice = (statement: string) => server.sql(`SET SESSION AUTHORIZATION alice; ${statement}`);
  expect(() => asAlice('DELETE FROM dstack_policy')).toThrow('permission denied');
  for (const statement of ['DELETE FROM', 'TRUNCATE'])
    expect(() => server.sql(`${statement} dstack_policy`)).toThrow('only new revisions');
  const forged = `INSERT INTO dstack_policy VALUES (3, 2, 0, '${version(1)}', 'bob', '2001-01-01', '{}')`;
  expect(asAlice(`${forged} RETURNING author, created_at > '2002-01-01'`)).toBe('alice|t');
});
