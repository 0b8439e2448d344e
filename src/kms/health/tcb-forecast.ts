import { setImmediate as nextTurn } from 'node:timers/promises';
import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import { announcedOutlook, graceOutlook, type TcbOutlook } from '../../attestation/appraisal/tcb-outlook.ts';
import { type CollateralGetter, collateralKey, type CollateralRequest } from '../../attestation/collateral.ts';
import { checkCollateral, type CheckedCollateral } from '../../attestation/dcap/checked-collateral.ts';
import { lacksPckChain, pckChainRequestOf, withPckChain } from '../../attestation/dcap/missing-chain.ts';
import { collateralRequestOf } from '../../attestation/dcap/pck-chain.ts';
import { isEarly } from '../../attestation/dcap/tcb-recovery.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { parseQuote, type Quote } from '../../attestation/tdx/quote.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { Log } from '../../lib/log/log.ts';
import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import type { Problem } from './readiness.ts';

const HOUR = 3_600;
const DAY = 24 * HOUR;
const TICK_MS = 10_000;
/** Each holds one quote, about 5 KiB. */
const MAX_HOSTS = 4_096;
/** Guests may ask for keys only at boot, but a retired host must stop raising alerts. */
const FORGET_AFTER = 90 * DAY;

const WARNINGS = {
  announced: 'Intel has announced a TCB recovery under which this host will be refused',
  grace: 'this host is out of date and gets keys only until core.appraisal.tcb_grace_period ends',
};
const LOSES_REPLICA = diagnosed(
  'an update of its firmware can lose that replica with its disk',
  'FIRMWARE_OLD_UNDER_KMS',
);
/** By what the host is known to run. */
const ADVICE = {
  app: diagnosed('only applications have run on it', 'FIRMWARE_OLD_UNDER_APP'),
  kms: `another KMS has run on it, and ${LOSES_REPLICA}`,
  self: `this KMS runs on it, and ${LOSES_REPLICA}`,
};

type Tenant = keyof typeof ADVICE;

export interface TcbForecastOptions {
  /** Source of early collateral; null where the KMS asks no PCCS. */
  readonly early: CollateralGetter | null;
  /** DER of the trust anchor for TDX. */
  readonly root: Uint8Array;
  readonly appraisal: AppraisalPolicy;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Pick<Log, 'warn'>;
}

interface Host {
  quote: Uint8Array;
  tenant: Tenant;
  isGoogles: boolean;
  seenAt: number;
  grace: TcbOutlook | null;
  /** undefined until early collateral has said something about it. */
  announced?: TcbOutlook | null | undefined;
  checkedAt: number;
  warnedAt: number;
}

/**
 * Warns of TDX hosts that are accepted now and will not be: a TCB recovery of Intel puts a whole fleet out of date on one
 * day. It works in the background and decides nothing.
 */
export class TcbForecast {
  readonly #options: TcbForecastOptions;
  /** By PPID, the least recently seen first. */
  readonly #hosts = new BoundedMap<Host>({ capacity: MAX_HOSTS, maxKeyLength: Infinity });
  readonly #early = new Map<string, { readonly at: number; readonly collateral: CheckedCollateral | null }>();
  #timer: NodeJS.Timeout | undefined;
  #closed = false;

  constructor(options: TcbForecastOptions) {
    this.#options = options;
  }

  /** Notes the host of evidence that was accepted. */
  readonly observe = (verified: VerifiedAttestation, as: Tenant): void => {
    const { attestation, platform, tcbStatus, advisoryIds, tcb } = verified;
    if (!('ppid' in platform && 'quote' in attestation.platform)) return;
    const { appraisal, clock } = this.#options;
    const [ppid, seenAt] = [hex(platform.ppid), clock()];
    const grace = graceOutlook({ status: tcbStatus, advisoryIds, facts: tcb, at: seenAt }, appraisal);
    const [known, { quote }] = [this.#hosts.get(ppid), attestation.platform];
    const seen = {
      quote: known !== undefined && Buffer.compare(known.quote, quote) === 0 ? known.quote : new Uint8Array(quote),
      seenAt,
      grace,
      isGoogles: platform.kind === 'gcp-tdx',
    };
    const host = Object.assign(known ?? { tenant: as, checkedAt: 0, warnedAt: 0 }, seen);
    if (as === 'self' || (as === 'kms' && host.tenant === 'app')) Object.assign(host, { tenant: as });
    this.#hosts.set(ppid, host);
    if (this.#timer === undefined) this.#schedule();
  };

  /** Hosts that have not called for long are passed over, not deleted: the clock may be ahead for a moment. */
  #recent(): readonly (readonly [ppid: string, host: Host])[] {
    const now = this.#options.clock();
    return this.#hosts.entries().filter(([, { seenAt }]) => now - seenAt <= FORGET_AFTER);
  }

  /** Checks each host at most once an hour, and warns of it once a day. */
  async refresh(): Promise<void> {
    const { clock, log } = this.#options;
    const now = clock();
    for (const [ppid, host] of this.#recent().filter(([, { checkedAt }]) => Math.abs(now - checkedAt) >= HOUR)) {
      await nextTurn();
      if (this.#closed) return;
      await this.#check(host).catch((error: unknown) =>
        log.warn(
          { error: messageChain(error) },
          "no forecast from Intel's early TCB info; key release is not affected",
        ),
      );
      const outlook = outlookOf(host);
      if (outlook === null || Math.abs(now - host.warnedAt) < DAY) continue;
      host.warnedAt = now;
      log.warn(factsOf(ppid, outlook), `${WARNINGS[outlook.stage]}: ${adviceFor(host)}`);
    }
  }

  /** The same warning for the host of this KMS, whose operator may not be able to read its log. */
  ownProblem(): Problem | null {
    const own = this.#recent().find(([, { tenant }]) => tenant === 'self');
    const outlook = own && outlookOf(own[1]);
    if (!outlook) return null;
    const { deviceId, refusedBy } = factsOf(own[0], outlook);
    const detail = `the device ${deviceId} will be refused${refusedBy === null ? '' : ` by ${refusedBy}`}: ${adviceFor(own[1])}`;
    return { status: 'warning', reason: 'the host of this KMS needs newer firmware', detail };
  }

  metrics(): readonly Metric[] {
    const hosts = this.#recent().map(([, host]) => host);
    const states = hosts.map((host) => outlookOf(host)?.stage ?? (host.announced === null ? 'current' : 'unknown'));
    const deadlines = hosts.flatMap((host) => outlookOf(host)?.refusedAt ?? []);
    const left = deadlines.length === 0 ? null : Math.floor(Math.min(...deadlines) - this.#options.clock());
    const samples = ['current', 'announced', 'grace', 'unknown'].map((state) => ({
      labels: { state },
      value: states.filter((other) => other === state).length,
    }));
    return [
      {
        name: 'dstack_kms_tcb_hosts',
        help: 'Accepted TDX hosts, by the outlook for their TCB.',
        type: 'gauge',
        samples,
      },
      gauge('dstack_kms_tcb_deadline_seconds', 'Estimated seconds until the first of them is refused.', left),
    ];
  }

  close(): void {
    this.#closed = true;
    clearTimeout(this.#timer);
  }

  #schedule(): void {
    const again = (): void => this.#schedule();
    if (!this.#closed) this.#timer = setTimeout(() => void this.refresh().then(again, again), TICK_MS).unref();
  }

  async #check(host: Host): Promise<void> {
    const { appraisal, clock } = this.#options;
    host.checkedAt = clock();
    // While the PCCS is down, a warning stands and an all-clear does not.
    if (host.announced === null) host.announced = undefined;
    const quote = await this.#withChain(parseQuote(host.quote));
    if (lacksPckChain(quote)) return;
    const early = await this.#earlyCollateral(collateralRequestOf(quote));
    if (early === null) return;
    // A PCCS that ignores `update=early` gives no all-clear either.
    const looksAhead = isEarly(early.tcbInfo.tcbLevels, early.tcbInfo.issueDate);
    host.announced = announcedOutlook(quote, early, appraisal, clock()) ?? (looksAhead ? null : undefined);
  }

  async #withChain(quote: Quote): Promise<Quote> {
    if (!lacksPckChain(quote)) return quote;
    const pem = (await this.#options.early?.getPckChain?.(pckChainRequestOf(quote))) ?? null;
    return pem === null ? quote : withPckChain(quote, pem);
  }

  /** One attempt an hour for each kind of platform. */
  async #earlyCollateral(request: CollateralRequest): Promise<CheckedCollateral | null> {
    const { early, root, clock } = this.#options;
    if (early === null) return null;
    const [key, at] = [collateralKey(request), clock()];
    const known = this.#early.get(key);
    if (known !== undefined && at - known.at < HOUR) return known.collateral;
    this.#early.set(key, { at, collateral: null });
    const collateral = checkCollateral(await early.getCollateral(request), { root, now: clock() });
    this.#early.set(key, { at, collateral });
    return collateral;
  }
}

function outlookOf({ grace, announced }: Host): TcbOutlook | null {
  return grace ?? announced ?? null;
}

const adviceFor = ({ isGoogles, tenant }: Host): string => (isGoogles ? 'only Google can update it' : ADVICE[tenant]);

function factsOf(ppid: string, { status, advisoryIds, refusedAt }: TcbOutlook) {
  const refusedBy = refusedAt === null ? null : new Date(refusedAt * 1000).toISOString().slice(0, 10);
  return { deviceId: hex(sha256(Buffer.from(ppid, 'hex'))), status, advisoryIds, refusedBy };
}
