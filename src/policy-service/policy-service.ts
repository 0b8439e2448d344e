import { createPrivateKey, X509Certificate } from 'node:crypto';
import { auditTo } from '../http/call-log.ts';
import type { TlsIdentity } from '../http/caller/tls-session.ts';
import { certificateEnds } from '../http/listen/certificate-renewal.ts';
import { listenTcp } from '../http/listen/tcp.ts';
import { listenTls } from '../http/listen/tls.ts';
import { createRequestHandler } from '../http/request-handler.ts';
import { metricsUrl } from '../http/rest/metrics-url.ts';
import { urls } from '../http/served.ts';
import { certificatesIn, defaultCas, endingOf, pathOf } from '../kms/health/tls-chain.ts';
import { type DatabaseAddress, isDatabaseUrl, readDatabaseUrl } from './database/database-url.ts';
import { unusableFor } from '../kms/policy/kms-policy.ts';
import { isLoopback } from '../lib/encoding/loopback.ts';
import { decodeText } from '../lib/encoding/text.ts';
import { messageChain } from '../lib/errors/base.ts';
import { CommandError } from '../lib/errors/command-error.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import { readWholeFileSync } from '../lib/files/read-file.ts';
import { type Log, SILENT } from '../lib/log/log.ts';
import { metricsText } from '../lib/metrics/metric.ts';
import type { Ending } from '../lib/x509/ending.ts';
import { openFileStore } from './file-store.ts';
import type { PolicyStore } from './policy-store.ts';
import { policyRoutes } from './routes.ts';
import { ServiceEndings } from './service-endings.ts';

const LOOK_MS = 5_000;
const MAX_PEM_BYTES = 1024 * 1024;

export interface PolicyServiceOptions {
  /** The path of the policy file, or the URL of its database. */
  readonly policy: string;
  readonly host: string;
  /** 0 for any free one. */
  readonly port: number;
  /** Paths of PEM files. Without them the service speaks plain HTTP, and only on loopback. */
  readonly tls?: { readonly cert: string; readonly key: string } | undefined;
  readonly log?: Log;
  /** Milliseconds, by default a monotonic clock. */
  readonly now?: () => number;
  /** Unix seconds, by default the system's. */
  readonly clock?: () => number;
}

export interface PolicyService {
  readonly url: string;
  /** Reads the policy and the certificates now. The service also does so by itself. */
  reload(): void;
  stop(graceMs?: number): Promise<void>;
}

/** Answers KMSs from a policy file or a database. @throws CommandError USAGE; the error of a file or address that cannot be used */
export async function startPolicyService(options: PolicyServiceOptions): Promise<PolicyService> {
  const {
    policy,
    host,
    port,
    tls,
    log = SILENT,
    now = () => performance.now(),
    clock = () => Date.now() / 1000,
  } = options;
  if (tls === undefined && !isLoopback(host))
    throw new CommandError('USAGE', `anybody on the way to ${host} could forge a decision: give --cert and --key`);
  const database = databaseIn(policy);
  const store = database === null ? openFileStore(policy, log, now) : await openDatabaseStore(database, log, now);
  let identity = tls && readIdentity(tls);
  const endings = new ServiceEndings({ own: () => identity?.endings ?? [], database, clock, log });
  const metrics = async (): Promise<string> => {
    const { cert, end = 0 } = identity ?? {};
    const ends = cert === undefined ? [] : [certificateEnds(new Map([['policy', cert]]), () => end)];
    return metricsText([unusableFor([store.unusableSeconds()]), ...ends, ...endings.metrics()]);
  };
  const logCall = auditTo(log);
  const handler = createRequestHandler({
    ...urls(...policyRoutes(store, () => endings.concerns()), metricsUrl({ text: metrics })),
    prpc: [],
    connect: false,
    // The KMS records the decisions.
    audit: (record, error) => (error === null ? log.debug?.(record, 'call') : logCall(record, error)),
  });
  const secure = identity && (await listenTls({ host, port }, identity, { handler, log }));
  const listener = secure ?? (await listenTcp({ host, port }, { handler, log }));
  let complaint = '';
  endings.look('look');
  // The store logs what it cannot use.
  const look = (): void => void Promise.resolve(store.current()).catch(() => undefined);
  look();
  const reload = (how: 'look' | 'lookIfDue'): void => {
    look();
    try {
      const next = tls && readIdentity(tls);
      if (next !== undefined && next.cert !== identity?.cert) secure?.replaceIdentity(next);
      [identity, complaint] = [next, ''];
    } catch (cause) {
      const error = messageChain(cause);
      if (error !== complaint) log.warn({ error }, 'the last usable certificate stays in use');
      complaint = error;
    }
    endings.look(how);
  };
  const timer = setInterval(() => reload('lookIfDue'), LOOK_MS).unref();
  const bound = listener.address.kind === 'tcp' ? listener.address.port : port;
  return {
    url: `${secure ? 'https' : 'http'}://${host.includes(':') ? `[${host}]` : host}:${bound}`,
    reload: () => reload('look'),
    async stop(graceMs = 0) {
      clearInterval(timer);
      endings.close();
      await listener.stop(graceMs);
      await store.close();
    },
  };
}

function databaseIn(policy: string): DatabaseAddress | null {
  if (!isDatabaseUrl(policy)) return null;
  return readOrThrow(
    () => readDatabaseUrl(policy),
    (reason) => new CommandError('USAGE', `--policy ${reason}`),
  );
}

/** A database that is down does not prevent the start. */
async function openDatabaseStore(address: DatabaseAddress, log: Log, now: () => number): Promise<PolicyStore> {
  const { DatabaseStore } = await import('./database-store.ts');
  return new DatabaseStore(address, log, now);
}

interface Identity extends TlsIdentity {
  /** Of the first certificate, unix seconds. */
  readonly end: number;
  /** Of that certificate and its intermediates. */
  readonly endings: readonly Ending[];
}

/** OpenSSL reads it, since this certificate may be of any kind that OpenSSL serves. */
function readIdentity(paths: NonNullable<PolicyServiceOptions['tls']>): Identity {
  const read = (path: string): string =>
    readOrThrow(
      () => decodeText(readWholeFileSync(path, MAX_PEM_BYTES)),
      (reason) => new CommandError('USAGE', `${path} ${reason}`),
    );
  const [cert, key] = [read(paths.cert), read(paths.key)];
  try {
    const leaf = new X509Certificate(cert);
    const issuers = certificatesIn(cert).filter(({ raw }) => !raw.equals(leaf.raw));
    const { certificates } = pathOf([leaf, ...issuers], issuers.length === 0 ? [] : defaultCas());
    const endings = certificates.map((one) => endingOf('policy-certificate', '', one));
    if (leaf.checkPrivateKey(createPrivateKey({ key, passphrase: '' })))
      return { cert, key, askForCertificate: false, end: Date.parse(leaf.validTo) / 1000, endings };
  } catch {
    // OpenSSL's error names neither file.
  }
  throw new CommandError(
    'USAGE',
    `${paths.cert} and ${paths.key} must be a certificate and its unencrypted key, in PEM`,
  );
}
