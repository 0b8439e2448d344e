// `dstack policy setup`, with the files that it writes in use on a real PostgreSQL. test/machine runs them under Compose.
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { cpSync, existsSync, globSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse as parseToml } from 'smol-toml';
import { expect, it, type TestContext, vi } from 'vitest';
import { authority, pem } from '../support/chain/authorities.ts';
import { scratch } from '../support/native/addon.ts';
import { blocksOf } from '../support/page.ts';
import { instanceOf, policyCommand, version } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';
import { requireProgram } from '../support/require-program.ts';
import { sampleOf } from '../support/sample.ts';
import { withApp } from '../support/served-policy.ts';

vi.setConfig({ testTimeout: 120_000 });
const ROOT = join(import.meta.dirname, '../..');
const CA = 'secrets/policy-ca';
const [SERVICE, DATABASE] = ['policy-server/service', 'policy-server/private'];
const RENEWED = [DATABASE, SERVICE].flatMap((folder) => [`${folder}/cert.pem`, `${folder}/key.pem`]);
const PASSWORDS = ['secrets/pgpass', `${SERVICE}/pgpass`, `${DATABASE}/owner-password`];

async function workstation() {
  const cwd = await scratch();
  const at = (path: string): string => join(cwd, path);
  const read = (path: string): string => readFileSync(at(path), 'utf8');
  const files = (): Record<string, string> =>
    Object.fromEntries(
      globSync('**', { cwd })
        .filter((path) => statSync(at(path)).isFile())
        .map((path) => [path, read(path)]),
    );
  const run = (words: string, status = 0) => policyCommand(words, { cwd }, status);
  /** @returns the files that the command has changed or made */
  const changes = async (words: string, status = 0): Promise<string[]> => {
    const before = files();
    await run(words, status);
    expect(Object.keys(files())).toEqual(expect.arrayContaining(Object.keys(before)));
    return Object.entries(files())
      .flatMap(([path, text]) => (text === before[path] ? [] : path))
      .toSorted();
  };
  const certificate = (path: string) => new X509Certificate(read(path));
  return { cwd, at, read, files, run, changes, certificate };
}

/** A server with the rules and the certificate of the Compose file, after the scripts of its first start. */
async function serverFor(context: TestContext, read: (path: string) => string, scripts: readonly string[]) {
  const server = await postgres(context);
  const env = {
    POSTGRES_PASSWORD_FILE: server.file('owner-password', read(`${DATABASE}/owner-password`)),
    SERVICE_PGPASS: server.file('pgpass', read(`${SERVICE}/pgpass`)),
  };
  for (const script of scripts) server.sql(read(script), 'policy', env);
  await server.configure({
    ssl: 'on',
    ssl_cert_file: server.file('cert.pem', read(`${DATABASE}/cert.pem`)),
    ssl_key_file: server.file('key.pem', read(`${DATABASE}/key.pem`)),
    hba_file: server.file('hba.conf', readFileSync(join(ROOT, 'deploy/policy/database/pg_hba.conf'), 'utf8')),
  });
  return server;
}
const FIRST_START = ['policy-server/roles.sql', 'policy-server/first-start.sql'];

it('the database begins as an import would leave it, and the printed lines let the editor revoke', async (context) => {
  const { at, read, files, run } = await workstation();
  writeFileSync(at('first.json'), JSON.stringify({ ...withApp({}), revision: 7, gatewayAppId: "it's \\ ü" }));
  const printed = await run('setup 127.0.0.1 --editor alice --from first.json');
  const server = await serverFor(context, read, FIRST_START);

  const lines = String(/^policy = [^]*^"""$/m.exec(printed)?.[0]);
  const webhook = { url: 'https://127.0.0.1:8443', ca: read('pins.pem') };
  expect(parseToml(lines)).toMatchObject({ settings: { core: { auth_api: { webhook } } } });
  const [shown] = blocksOf('docs/guides/policy-service.md', 'Set it up').filter(({ language }) => language === 'toml');
  expect(lines).toContain(shown?.text.replace('policy.example.com', '127.0.0.1'));
  writeFileSync(at('fleet.toml'), lines.replace('127.0.0.1/', `127.0.0.1:${server.port}/`));

  const other = await postgres(context);
  await run(`import first.json --policy ${other.url()}`);
  const ROW = 'SELECT revision, parent, given_up, hash, document FROM dstack_policy';
  expect(server.sql(ROW)).toBe(other.sql(ROW));

  const query = `sslmode=verify-full&sslrootcert=${at(SERVICE)}/pins.pem&passfile=${at(SERVICE)}/pgpass`;
  const instance = await instanceOf(`${server.url('policy_service')}?${query}`);
  expect(await instance.decide(version(0))).toBe('allowed');
  const edited = await run(`revoke --compose-hash ${version(0)}`);
  expect(edited).not.toContain('Warning');
  expect(await instance.decide(version(0))).toBe('refused');
  expect(await run('history')).toMatch(/revision 8 by alice[^]*revision 7 by policy_owner/);

  const said = printed + edited + instance.log() + readFileSync(join(server.folder, 'log'), 'utf8');
  for (const path of PASSWORDS) {
    const password = read(path).trim().slice(-64);
    expect(said).not.toContain(password);
    expect(Object.keys(files()).filter((file) => read(file).includes(password))).toEqual([path]);
  }
  rmSync(at('secrets/pgpass'));
  expect(await run('history', 1)).toContain(`put that into ${at('secrets/pgpass')}`);
});

it('keys and passwords are private, git sees only the pins, and the server gets no key of a CA', async (context) => {
  requireProgram(context, 'openssl');
  const { cwd, at, read, files, run, certificate } = await workstation();
  await run('setup Policy.example.com ::1 --database db.example.com --editor alice');
  const keys = Object.keys(files()).filter((path) => read(path).includes('PRIVATE KEY'));
  expect(keys.toSorted()).toEqual([`${DATABASE}/key.pem`, `${SERVICE}/key.pem`, `${CA}/ca.key`, `${CA}/spare-ca.key`]);
  expect(new Set(keys.map(read)).size).toBe(4);
  for (const path of [...keys, ...PASSWORDS]) expect(statSync(at(path)).mode & 0o777, path).toBe(0o600);
  const shell = (command: string): string => execFileSync('sh', ['-c', command], { cwd, encoding: 'utf8' });
  expect(shell('git init -q && git status --porcelain')).toBe('?? pins.pem\n');

  shell('openssl verify -x509_strict -purpose sslserver -CAfile pins.pem policy-server/*/cert.pem');
  expect(read('pins.pem')).toBe(read(`${CA}/ca.pem`) + read(`${CA}/spare-ca.pem`));
  const facts = [`${CA}/ca.pem`, `${CA}/spare-ca.pem`, `${SERVICE}/cert.pem`, `${DATABASE}/cert.pem`]
    .map(certificate)
    .map((one) => [one.subject, Math.round((one.validToDate.getTime() - Date.now()) / 864e5), one.subjectAltName]);
  expect(facts).toEqual([
    ['CN=dstack policy ca', 3650, undefined],
    ['CN=dstack policy spare-ca', 7300, undefined],
    ['CN=dstack policy server', 397, 'DNS:policy.example.com, IP Address:0:0:0:0:0:0:0:1'],
    ['CN=dstack policy server', 397, 'DNS:db.example.com, DNS:database'],
  ]);
});

it('a repeated run only renews, keeps every name, and makes no new passwords for a folder that was moved away', async () => {
  const { at, run, changes, certificate } = await workstation();
  await run('setup policy.example.com --database db.example.com --editor alice');
  for (const kind of ['key', 'pem']) rmSync(at(`${CA}/spare-ca.${kind}`));
  writeFileSync(at('policy-server/docker-compose.yaml'), '# changed by hand\n');
  expect(await changes('setup policy.example.com --database db-2.example.com')).toEqual(RENEWED);
  expect(await changes('setup policy.example.com --editor bob --from missing.json')).toEqual(RENEWED);
  expect(certificate(`${DATABASE}/cert.pem`).subjectAltName).toBe(
    'DNS:db-2.example.com, DNS:db.example.com, DNS:database',
  );

  rmSync(at('policy-server'), { recursive: true });
  expect(await run('setup policy.example.com --editor alice')).toContain('--editor and --from had no effect');
  expect(globSync('policy-server/**/*{pass,.sql,.yaml}*', { cwd: at('.') })).toEqual([]);
  rmSync(at('secrets/pgpass'));
  expect(await changes('setup policy.example.com --editor bob')).toEqual(expect.arrayContaining(PASSWORDS));
});

it('a run that was interrupted after any of its files is completed, and keeps its CAs and passwords', async (context) => {
  const [whole, words] = [await workstation(), 'setup 127.0.0.1 --editor alice'];
  await whole.run(words);
  const ORDER = [
    `${CA}/spare-ca.key`,
    `${CA}/spare-ca.pem`,
    'pins.pem',
    `${SERVICE}/key.pem`,
    `${DATABASE}/owner-password`,
    `${SERVICE}/pgpass`,
    'secrets/pgpass',
    'policy-server/first-start.sql',
  ];
  let last = whole;
  for (const count of sampleOf('interrupted set-up', [0, 1, 2, 4, 5, 7, 8], 2)) {
    last = await workstation();
    const written = [`${CA}/ca.key`, `${CA}/ca.pem`, ...ORDER.slice(0, count)];
    for (const path of written) cpSync(whole.at(path), last.at(path));
    await last.run(words);
    expect(Object.keys(last.files()).toSorted()).toEqual(Object.keys(whole.files()).toSorted());
    for (const path of written.filter((one) => !/key\.pem|\.sql/.test(one)))
      expect(last.read(path), path).toBe(whole.read(path));
  }
  const server = await serverFor(context, last.read, FIRST_START);
  const url = `${server.url('alice')}?sslmode=verify-full&sslrootcert=pins.pem&passfile=secrets/pgpass`;
  expect(await last.run(`history --policy ${url}`)).toContain('revision 1');

  const early = await workstation();
  cpSync(whole.at(`${CA}/ca.key`), early.at(`${CA}.new/ca.key`));
  await early.run(words);
  expect(existsSync(early.at(`${CA}.new`))).toBe(false);
});

it('simultaneous runs make one set-up', async () => {
  const { run, read, certificate } = await workstation();
  const printed = await Promise.all([1, 2].map(() => run('setup policy.example.com --editor alice')));
  for (const text of printed) expect(text).toContain(read('pins.pem'));
  expect(certificate(`${SERVICE}/cert.pem`).verify(certificate('pins.pem').publicKey)).toBe(true);
});

it('a folder of dstack-node 0.7 keeps its CA, and renews the certificates of its database', async (context) => {
  const { at, read, run, changes, certificate } = await workstation();
  cpSync(join(ROOT, 'test/vectors/policy-ca-0.7'), at('.'), { recursive: true });
  expect(await changes('setup policy.example.com --editor alice', 1)).toEqual([]);
  expect(await changes('setup policy.example.com')).toEqual(
    [...RENEWED, `${DATABASE}/pins.pem`, `${SERVICE}/pins.pem`].toSorted(),
  );
  expect(certificate(`${DATABASE}/cert.pem`).subjectAltName).toBe(
    certificate('db.example.com/cert.pem').subjectAltName,
  );

  // That release's guide has made the passwords and the editor by hand, and imported as the owner.
  writeFileSync(at(`${DATABASE}/owner-password`), 'owner\n');
  writeFileSync(at(`${SERVICE}/pgpass`), '*:*:policy:policy_service:service\n');
  cpSync(join(ROOT, 'deploy/policy/database/roles.sql'), at('roles.sql'));
  const server = await serverFor(context, read, ['roles.sql']);
  writeFileSync(at('first.json'), '{}');
  const url = `${server.url('policy_owner')}?sslmode=verify-full&sslrootcert=pins.pem`;
  await policyCommand(`import first.json --policy ${url}`, { cwd: at('.'), env: { PGPASSWORD: 'owner' } });
  expect(await run('setup policy.example.com')).toContain('"A server of your own" in docs/guides/renewals.md');
});

it('promises no days that its CA lacks, and goes on under the spare', async () => {
  const { at, read, run, changes, certificate } = await workstation();
  const words = 'setup policy.example.com';
  expect(await run(words)).toContain('It lasts 397 days');
  expect(existsSync(at(DATABASE))).toBe(false);
  const putCa = (days: number, isPinned: boolean): void => {
    const ca = authority('old', { notAfter: Math.floor(Date.now() / 1000) + days * 86_400 });
    writeFileSync(at(`${CA}/ca.pem`), pem(ca));
    writeFileSync(at(`${CA}/ca.key`), ca.key.export({ type: 'pkcs8', format: 'pem' }));
    if (isPinned) writeFileSync(at('pins.pem'), pem(ca) + read(`${CA}/spare-ca.pem`));
  };
  putCa(1000, false);
  expect(await run(words, 1)).toContain('pins.pem lacks the CA');
  putCa(396, true);
  const warned = await run(words);
  expect(warned).toContain('work only until');
  expect(warned).not.toContain('397 days');
  putCa(-1, true);
  expect(await run(words, 1)).toContain('has ended');
  cpSync(at(`${CA}/spare-ca.key`), at(`${CA}/ca.key`));
  expect(await run(words, 1)).toContain('is not the certificate of a CA with the key');
  rmSync(at(`${CA}/ca.key`));
  expect(await changes(words, 1)).toEqual([]);

  for (const kind of ['key', 'pem']) renameSync(at(`${CA}/spare-ca.${kind}`), at(`${CA}/ca.${kind}`));
  expect(await changes(words)).toEqual([`${SERVICE}/cert.pem`, `${SERVICE}/key.pem`]);
  expect(certificate(`${SERVICE}/cert.pem`).issuer).toBe('CN=dstack policy spare-ca');
});

it.for([
  ['https://policy.example.com', 2, 'without scheme or path'],
  ['policy.example.com --editor postgres', 2, 'a role of its own'],
  ['policy.example.com --editor al"ice', 2, 'lower-case letter'],
  ['policy.example.com --from wrong.json', 2, 'give --editor too'],
  ['policy.example.com --editor alice --from missing.json', 2, 'missing.json'],
  ['policy.example.com --editor alice --from wrong.json', 1, 'has mistakes'],
] as const)('`setup %s` is refused, and makes no key', async ([words, status, reason]) => {
  const { at, run, files } = await workstation();
  writeFileSync(at('wrong.json'), '{"osImages": ["12"]}');
  expect(await run(`setup ${words}`, status)).toContain(reason);
  expect(Object.keys(files())).toEqual(['wrong.json']);
});
