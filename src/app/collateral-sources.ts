import { type CertificateFetcher, NO_CERTIFICATES } from '../attestation/certificate-fetcher.ts';
import type { CollateralGetter } from '../attestation/collateral.ts';
import type { TrustRoots } from '../attestation/trust-roots.ts';
import { DEFAULT_PCCS_URL } from '../attestation/dcap/ask-pccs.ts';
import { createPccs, type PccsOptions } from '../verifier/collateral/pccs.ts';
import type { CollateralCacheConfig } from '../verifier/config/collateral-config.ts';
import { messageChain } from '../lib/errors/base.ts';
import type { Metric } from '../lib/metrics/metric.ts';
import { type CacheState, CollateralCache } from '../verifier/collateral/collateral-cache.ts';
import { cacheDisk } from '../verifier/collateral/cache-disk.ts';
import { CollateralMetrics } from '../verifier/collateral/collateral-metrics.ts';
import { acceptanceAtOwnDate, acceptanceOf, checkedSource } from '../verifier/collateral/collateral-source.ts';
import { PckCache } from '../verifier/collateral/pck-cache.ts';
import { createPckSource, pckAcceptance } from '../verifier/collateral/pck-source.ts';
import { CertificateCache } from '../verifier/collateral/certificate-cache.ts';
import { CertificateMetrics } from '../verifier/collateral/certificate-metrics.ts';
import { CollateralFile, followingFile } from '../verifier/collateral/collateral-file.ts';
import { HttpClient } from '../http/client/client.ts';
import type { OpenTransport } from '../http/client/transport.ts';
import type { Log } from '../lib/log/log.ts';
import type { Ending, EndingKind } from '../lib/x509/ending.ts';
import { ListRefresh } from '../verifier/collateral/list-refresh.ts';
import { endingsIn, intelEnding, latestOfEach } from '../verifier/collateral/published-endings.ts';
import { NewestLists } from '../verifier/collateral/newest-lists.ts';
import { StoredRevocations } from '../verifier/collateral/stored-revocations.ts';
import { VerificationClock } from '../verifier/collateral/verification-clock.ts';

/** Milliseconds between looks at `collateral_file`. */
const FILE_MS = 1_000;

/** Sources of the collateral and certificates that verification needs besides the evidence. */
export interface CollateralSources {
  readonly collateral: CollateralGetter;
  /** Collateral with the TCB recoveries that Intel has announced; null where no PCCS is asked. */
  readonly early: CollateralGetter | null;
  readonly certificates: CertificateFetcher;
  /** The time at which evidence must be judged. */
  readonly time: VerificationClock;
  /** Loads what is stored on disk and starts refreshing it. */
  start(): Promise<void>;
  /** Stops refreshing and aborts requests in flight. */
  close(): Promise<void>;
  metrics(): readonly Metric[];
  /** Number of Intel's last TCB recovery covered by the collateral here; 0 without collateral. */
  recovery(): number;
  /** State of the cache; null when another component maintains the collateral. */
  state(): CacheState | null;
  /** The ends of the `watched` kinds. */
  endings(): readonly Ending[];
  /** Fetches the `watched` revocation lists that are due, and reads what could not be read from disk. Never rejects. */
  refreshLists(): Promise<void>;
  /** True while the cache directory may have revocations that are not in force. */
  hasUnreadRevocations(): boolean;
}

export interface SourcePlaces {
  /** File with one collateral object or recorded HTTP answers, used instead of the network; null for the network. */
  readonly collateralFile: string | null;
  /** Base URLs of PCCS servers; none for the default. */
  readonly pccsUrls: readonly string[];
  readonly amdKdsUrls?: readonly string[];
  readonly collateralCache: CollateralCacheConfig;
  /** Hosts from which URLs inside certificates may be fetched. */
  readonly certificateHosts: readonly string[];
}

export interface SourceContext {
  readonly roots: TrustRoots;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
  /** As for `CertificateCache`. */
  readonly peerShare?: number;
  /** The kinds of ending to watch, besides Intel's cached collateral. A caller that sets it calls `refreshLists`. */
  readonly watched?: ReadonlySet<EndingKind>;
  /** Opens connections to the services (default: as `HTTPS_PROXY` says). */
  readonly openTransport?: OpenTransport | undefined;
}

/**
 * Collateral from one or more PCCS, checked against the root on arrival and cached in memory and on disk, and
 * certificates from the URLs where their issuers publish them. With a file, everything comes from it and nothing from
 * the network.
 * @throws ConfigError, CollateralError for a file that holds no collateral
 */
export function createCollateralSources(
  places: SourcePlaces,
  { roots, clock, log, peerShare = 0.25, openTransport, watched = new Set() }: SourceContext,
): CollateralSources {
  const { collateralFile, pccsUrls, collateralCache, certificateHosts } = places;
  const time = new VerificationClock(clock, log);
  const lists = new NewestLists(roots, time.advance);
  const recorded = collateralFile === null ? null : new CollateralFile(collateralFile, log, lists);
  const { directory } = collateralCache;
  if (recorded !== null && directory !== null)
    log.warn(
      { directory },
      'collateral_cache_dir is not used beside collateral_file: after a restart, only the file counts',
    );
  const disk = directory === null ? null : cacheDisk(directory);
  const stores = recorded === null ? disk : null;
  const ending = new AbortController();
  const http = new HttpClient(openTransport);
  const metrics = new CollateralMetrics();
  const certificateMetrics = new CertificateMetrics();
  const rules = { root: roots.tdx, maxAgeSeconds: collateralCache.maxAgeSeconds, signed: time.advance };
  const warn = (message: string, key: string, error: unknown): void =>
    log.warn({ collateral: key, error: messageChain(error) }, message);
  const revocations = new StoredRevocations(roots.tdx, recorded === null ? directory : null, warn);
  const accept = revocations.accepting(acceptanceOf({ ...rules, clock: time.now }));
  const acceptStored = revocations.accepting(acceptanceAtOwnDate(rules));
  let endsInFile: readonly number[] = [];
  /** The date and the revocations of each set in the file count, also of one that no machine asks for. */
  const readDatesOfFile = async (): Promise<void> => {
    const sets = (await recorded?.sets()) ?? [];
    const read = await Promise.allSettled(sets.map(async ([wanted, collateral]) => acceptStored(collateral, wanted)));
    endsInFile = read.flatMap((one) => (one.status === 'fulfilled' ? [one.value.validUntil] : []));
  };
  const service = { urls: pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : pccsUrls, accept, signal: ending.signal, http };
  const pccs = createPccs({
    ...service,
    observe: (endpoint, error) => {
      metrics.count(endpoint, error);
      if (error !== null)
        log.warn({ endpoint, code: error.code, error: messageChain(error) }, 'a collateral service did not deliver');
    },
  });
  const cache = new CollateralCache({
    source: recorded === null ? pccs : checkedSource(recorded.collateral, accept),
    accept: acceptStored,
    judgedAt: time.now,
    directory: stores?.collateral ?? null,
    clock,
    random: Math.random,
    refreshSeconds: collateralCache.refreshSeconds,
    revocations,
    warn,
  });
  // A client of their own: a rate limit that made-up quotes provoke must not pause the requests for collateral.
  const pckHttp = new HttpClient(openTransport);
  const acceptChain = pckAcceptance([roots.tdx], time.now);
  const chains = new PckCache({
    source: createPckSource({ ...service, accept: acceptChain, http: pckHttp }),
    accept: acceptChain,
    directory: disk?.chains ?? null,
    clock,
    peerShare,
    warn: (error) => log.warn({ error: messageChain(error) }, 'a PCK certificate on disk is not used'),
  });
  const getPckChain = chains.get.bind(chains);
  const fetched: CollateralGetter = {
    getCollateral: (wanted, genuine) => cache.getCollateral(wanted, genuine),
    getPckChain,
  };
  const published = new CertificateCache({
    hosts: certificateHosts,
    amdKdsUrls: places.amdKdsUrls,
    clock,
    judgedAt: time.now,
    lists,
    signal: ending.signal,
    http,
    finishLookups: true,
    store: stores?.published ?? null,
    imports: stores?.imports ?? null,
    metrics: certificateMetrics,
    peerShare,
    warn: (error) => log.warn({ error: messageChain(error) }, 'published certificates on disk are not used'),
  });
  const following = recorded && followingFile(recorded, cache, () => readDatesOfFile().then(() => cache.refreshAll()));
  const refresh = new ListRefresh(published, lists, watched, clock);
  const endings = (): readonly Ending[] => {
    const left = cache.state.firstEndSeconds;
    const ofIntel = [...endsInFile, ...(left === null ? [] : [Math.round(clock() + left)])];
    return [
      ...ofIntel.map((end) => intelEnding(end, collateralCache.maxAgeSeconds)),
      ...(recorded === null ? latestOfEach(endingsIn(published.held())) : endingsIn(recorded.published())),
    ].filter(({ kind }) => watched.has(kind));
  };
  const stateOfAll = (): CacheState => {
    const { state } = cache;
    const left = Math.min(state.firstEndSeconds ?? Infinity, ...endings().map(({ end }) => Number(end) - clock()));
    return { ...state, firstEndSeconds: left === Infinity ? null : left };
  };
  let timer: NodeJS.Timeout | undefined;
  return {
    collateral: following ?? fetched,
    early: recorded === null ? { ...earlyCollateral(service), getPckChain } : null,
    certificates: recorded?.certificates ?? published,
    time,
    async start() {
      // An idle service must see each version of the file too. A lookup reports what fails here.
      if (following !== null)
        timer = setInterval(() => void following.follow().catch(() => undefined), FILE_MS).unref();
      await Promise.all([cache.start(), published.start(), readDatesOfFile()]);
    },
    async close() {
      clearInterval(timer);
      ending.abort();
      await Promise.all([cache.close(), published.close(), chains.close()]);
      await Promise.all([http.close(), pckHttp.close()]);
    },
    metrics: () => [...metrics.metrics(stateOfAll()), ...certificateMetrics.metrics()],
    recovery: () => cache.recovery,
    state: () => cache.state,
    endings,
    refreshLists: () => refresh.runIfDue(),
    hasUnreadRevocations: () => revocations.hasUnread || published.stored.hasUnread,
  };
}

/** Sources around collateral that another component maintains, e.g. the development platform. */
export function givenSources(
  collateral: CollateralGetter,
  { clock, log }: Pick<SourceContext, 'clock' | 'log'>,
): CollateralSources {
  const nothing = async (): Promise<void> => undefined;
  return {
    collateral,
    early: null,
    certificates: NO_CERTIFICATES,
    time: new VerificationClock(clock, log),
    start: nothing,
    close: nothing,
    metrics: () => [],
    recovery: () => 0,
    state: () => null,
    endings: () => [],
    refreshLists: nothing,
    hasUnreadRevocations: () => false,
  };
}

/** Collateral with `update=early`. It has circuit breakers of its own, so its failures never hold up the standard one. */
export function earlyCollateral(options: Omit<PccsOptions, 'observe'>): CollateralGetter {
  const pccs = createPccs(options);
  return { getCollateral: async (request) => (await pccs.fetch({ ...request, update: 'early' })).collateral };
}
