// Certificates of TLS. OpenSSL judges them by the machine's clock, so one that has ended takes the place of one that ends soon.
import { readFileSync, writeFileSync } from 'node:fs';
import { onTestFinished } from 'vitest';
import { PostgresServer } from '../../../bench/postgres-server.ts';
import {
  type PolicyService,
  type PolicyServiceOptions,
  startPolicyService,
} from '../../../src/policy-service/policy-service.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { authority, issuedBy, pem, SERVER_KEY, trustPublicly } from '../chain/authorities.ts';
import { tlsProvider } from '../chain/tls-providers.ts';
import { NOW, testApp } from '../development-kms.ts';
import { Replica } from '../kms/replica.ts';
import { chainGovernance } from '../kms/rotation.ts';
import { certificate, type TestCertificate } from '../mini-ca.ts';
import { policyCommand } from '../policy-database.ts';
import { DAY, type Row, type Scene } from './scene.ts';

const APP = testApp('outlasts a certificate');
const KEY = String(SERVER_KEY.export({ type: 'pkcs8', format: 'pem' }));
const ENDS = { soon: NOW + 10 * DAY, past: NOW - DAY, far: NOW + 7000 * DAY } as const;
type When = keyof typeof ENDS;
type Chain = (when: When) => TestCertificate[];

const ROOTS = {
  soon: authority('first', { notAfter: ENDS.soon }),
  past: authority('second', { notAfter: ENDS.past }),
  far: authority('spare'),
};
const PINS = Object.values(ROOTS);
const LOCALHOST = { oid: '2.5.29.17', value: Buffer.concat([Buffer.of(0x30, 11, 0x82, 9), Buffer.from('localhost')]) };

const leaf: Chain = (when) => [
  certificate({
    subject: 'policy_service',
    key: SERVER_KEY,
    issuer: ROOTS.far,
    notAfter: ENDS[when],
    extensions: [LOCALHOST],
  }),
];
const intermediate: Chain = (when) => {
  const between = authority('between', { issuer: ROOTS.far, notAfter: ENDS[when] });
  return [issuedBy(between, 'localhost'), between];
};
const ca: Chain = (when) => [issuedBy(ROOTS[when], 'localhost')];

/** A KMS with keys and a policy file. `later` lets the minute pass after which it looks at a server again. */
async function keyedKms() {
  const time = { now: NOW };
  const kms = await Replica.onboarding([APP], {
    core: { insecure_skip_self_authorization: true },
    overrides: { clock: () => time.now },
  });
  await kms.makeKeys();
  const askAt = (authApi: object) => ((kms.core['auth_api'] = authApi), kms.start());
  return { kms, askAt, key: () => kms.key(APP), later: () => void (time.now += 61) };
}

async function service(options: Omit<PolicyServiceOptions, 'host'>): Promise<PolicyService> {
  const started = await startPolicyService({ host: '127.0.0.1', ...options });
  onTestFinished(() => started.stop());
  return started;
}

const said = (subject: string) => ({
  before: new RegExp(`^warning .*${subject} ends soon.* ends at ${new Date(ENDS.soon * 1000).toISOString()}`),
  after: new RegExp(`${subject} has ended.* ended at`),
});

/** `dstack policy serve` with its own certificate. */
async function ownService(chain: Chain, words: Pick<Scene, 'before' | 'after'>): Promise<Scene> {
  const { kms, askAt, key, later } = await keyedKms();
  const tls = { cert: kms.path('cert.pem'), key: kms.path('key.pem') };
  writeFileSync(tls.key, KEY);
  writeFileSync(tls.cert, pem(...chain('soon')));
  const options = { policy: kms.workspace.policyFile, port: await sparePort(), tls };
  let running = await service(options);
  await askAt({ type: 'webhook', webhook: { url: `https://localhost:${options.port}`, ca: pem(...PINS) } });
  const show = (when: When): void => {
    writeFileSync(tls.cert, pem(...chain(when)));
    running.reload();
    later();
  };
  const end = async (): Promise<void> => {
    // Its connections and sessions would outlast the certificate for a while.
    await running.stop();
    writeFileSync(tls.cert, pem(...chain('past')));
    running = await service(options);
    later();
  };
  return { kms, key, ...words, refusal: /^internal error$/, end, renew: () => show('far') };
}

/** A proxy that ends TLS, with a certificate from a public CA. The service knows nothing of it. */
async function behindProxy(): Promise<Scene> {
  trustPublicly(...PINS);
  const { kms, askAt, key, later } = await keyedKms();
  const { url } = await service({ policy: kms.workspace.policyFile, port: 0 });
  const proxy = await tlsProvider(url, ...intermediate('soon'));
  await askAt({ type: 'webhook', webhook: { url: `https://localhost:${proxy.port}` } });
  const show = (when: When) => () => (proxy.show(...intermediate(when)), later());
  return {
    kms,
    key,
    ...said('the policy service shows'),
    refusal: /^internal error$/,
    end: show('past'),
    renew: show('far'),
  };
}

/** Only a KMS with other pins helps. */
async function lastPin(): Promise<Scene> {
  const { kms, askAt, key } = await keyedKms();
  const { url } = await service({ policy: kms.workspace.policyFile, port: 0 });
  const proxy = await tlsProvider(url, ...ca('soon'));
  const pin = (when: When) => () => {
    proxy.show(...ca(when));
    return askAt({ type: 'webhook', webhook: { url: `https://localhost:${proxy.port}`, ca: pem(ROOTS[when]) } });
  };
  await pin('soon')();
  const words = {
    before: /every pinned CA of the policy service ends soon/,
    after: /every pinned CA of the policy service has ended/,
  };
  return { kms, key, ...words, refusal: /^internal error$/, end: pin('past'), renew: pin('far') };
}

async function provider(chain: Chain, subject: string): Promise<Scene> {
  const { kms, askAt, key, later } = await keyedKms();
  const owner = await chainGovernance(kms.workspace.policyFile, APP);
  await owner.register(await kms.newest());
  const { chain: settings } = owner.authApi as { chain: { rpc_urls: [string] } };
  const server = await tlsProvider(settings.rpc_urls[0], ...chain('soon'));
  await askAt({
    type: 'chain',
    chain: { ...settings, rpc_urls: [{ url: `https://localhost:${server.port}`, ca: pem(...PINS) }] },
  });
  const show = (when: When) => () => (server.show(...chain(when)), later());
  return { kms, key, ...said(subject), refusal: /CERT_HAS_EXPIRED/, end: show('past'), renew: show('far') };
}

const PAGE = readFileSync(new URL('../../../docs/guides/renewals.md', import.meta.url), 'utf8');
const RELOAD = String(/docker compose exec database psql -U postgres -c '(.*)'/.exec(PAGE)?.[1]);

/** @param changing what gets the certificate that ends */
async function database(chain: Chain, subject: string, changing: 'primary' | 'standby' | 'client'): Promise<Scene> {
  const { kms, askAt, key } = await keyedKms();
  const primary = await PostgresServer.start();
  onTestFinished(() => primary.remove());
  await policyCommand(`import ${kms.workspace.policyFile} --policy ${primary.url()}`);
  primary.sql('CREATE ROLE policy_service LOGIN IN ROLE pg_read_all_data');
  const standby = changing === 'standby' ? await primary.synchronousStandby() : null;
  onTestFinished(() => standby?.remove());
  const servers = standby === null ? [primary] : [primary, standby];
  const files = {
    sslrootcert: pem(...PINS),
    sslcert: pem(...(changing === 'client' ? chain('soon') : leaf('far'))),
    sslkey: KEY,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(kms.path(name), text, { mode: 0o600 });
  const changed = standby ?? primary;
  for (const server of servers)
    await server.configure({
      ssl: 'on',
      ssl_cert_file: server.file(
        'cert.pem',
        pem(...(server === changed && changing !== 'client' ? chain('soon') : leaf('far'))),
      ),
      ssl_key_file: server.file('key.pem', KEY),
      ssl_ca_file: server.file('ca.pem', pem(ROOTS.far)),
      hba_file: server.file('hba.conf', 'local all all trust\nhost all postgres all trust\nhostssl all all all cert\n'),
    });
  const query = Object.keys(files)
    .map((name) => `${name}=${kms.path(name)}`)
    .join('&');
  const hosts = servers.map(({ port }) => `localhost:${port}`).join();
  const running = await service({
    policy: `postgresql://policy_service@${hosts}/policy?sslmode=verify-full&${query}`,
    port: 0,
  });
  await askAt({ type: 'webhook', webhook: { url: running.url } });
  const show = (when: When): void => {
    if (changing === 'client') writeFileSync(kms.path('sslcert'), pem(...chain(when)));
    else changed.file('cert.pem', pem(...chain(when)));
    changed.sql(RELOAD);
  };
  const end = async (): Promise<void> => {
    show('past');
    // The service's connection would outlast the certificate for a while.
    await (standby === null ? primary.configure({}) : primary.kill().then(() => standby.promote()));
  };
  return {
    kms,
    // In place of the minute after which the service looks by itself.
    key: () => (running.reload(), key()),
    metrics: async () => (await fetch(`${running.url}/metrics`)).text(),
    ...said(subject),
    refusal: /^internal error$/,
    end,
    renew: () => show('far'),
  };
}

const SHOWN = 'the policy service shows';
const OF_SERVER = 'the certificate of a database server';

export const SERVER_ROWS: readonly Row[] = [
  ['policy-certificate', 'its own', () => ownService(leaf, said(SHOWN))],
  [
    'policy-certificate',
    'an intermediate',
    () => ownService(intermediate, { ...said(SHOWN), before: /the policy service has a certificate that ends soon/ }),
  ],
  ['policy-certificate', "a proxy's intermediate", behindProxy],
  ['policy-ca', 'beside a spare', () => ownService(ca, said('the CA of the policy service'))],
  ['last-pin', 'of the policy service', lastPin],
  ['provider-certificate', 'an intermediate', () => provider(intermediate, 'a chain endpoint shows')],
  ['provider-ca', 'beside a spare', () => provider(ca, 'the CA of a chain endpoint')],
  ['database-certificate', "a standby's intermediate", () => database(intermediate, OF_SERVER, 'standby')],
  ['database-certificate', "the primary's own", () => database(leaf, OF_SERVER, 'primary')],
  ['database-ca', 'beside a spare', () => database(ca, 'the CA of the database', 'primary')],
  ['database-client', 'of the service', () => database(leaf, 'the client certificate for the database', 'client')],
];
