import { type CertificateFetcher, DEFAULT_AMD_KDS_URL, isOfKeyService } from '../../attestation/certificate-fetcher.ts';
import { recordingCollateral } from '../../attestation/dcap/answers-of-collateral.ts';
import type { PckChainRequest } from '../../attestation/collateral.ts';
import { isChainOf } from '../../attestation/dcap/missing-chain.ts';
import { assignRoots, readRoot, replacementWarnings, tdxRoots } from '../../attestation/roots/given-roots.ts';
import { recordingJson } from '../../attestation/recording.ts';
import type { Sources } from '../../attestation/sources.ts';
import { type Inspection, inspectEvidence, type InspectOptions } from '../../attestation/verdict/inspect.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { HttpClient, type HttpResponse } from '../../http/client/client.ts';
import type { Ending } from '../../lib/x509/ending.ts';
import { endingsIn, intelEnding } from '../../verifier/collateral/published-endings.ts';
import { contentsOfText } from '../collateral/contents.ts';
import type { Answer } from '../collateral/record.ts';
import type { CommandIo } from '../command-io.ts';
import { acceptUnderAny, createOnlineSources } from '../online-sources.ts';
import { sourcesOf } from '../collateral/sources.ts';
import type { Witnesses } from './clock.ts';
import { codeOf, type Finding, within } from './finding.ts';
import type { Settings } from './settings.ts';

/** The result of verifying one machine's evidence. */
export interface Judged {
  readonly finding: Finding;
  /** Only if the evidence was accepted. */
  readonly verdict?: Inspection | null;
  /** Why it was not. */
  readonly error?: unknown;
}

export interface JudgingContext {
  readonly settings: Settings;
  readonly verifier: Verifier;
  readonly witnesses: Witnesses;
}

/** Recordings are read by path and query, and the true address may hold a credential. */
const RECORDED_PCCS = 'https://pccs.invalid';

/** Judges evidence with this machine's roots and collateral, and keeps the collateral that it used. */
export class Verifier {
  /** By URL. */
  readonly answers = new Map<string, Answer>();
  /** True when a vendor's root is replaced. */
  readonly hasOwnRoots: boolean;
  /** True once the agent's cache stood in for a service. */
  usedCache = false;
  /** True once a quote carried no PCK certificate, and none was to be had. */
  lacksCertificate = false;
  readonly #settings: Settings;
  readonly #io: CommandIo;
  readonly #timeoutMs: number;
  readonly #http: HttpClient;
  readonly #closed = new AbortController();
  readonly #explicit;
  #sources: Promise<Sources> | null = null;

  /** @throws VerifyInputError for a root that is no certificate */
  constructor(settings: Settings, io: CommandIo, witnesses: Witnesses, timeoutMs: number) {
    this.#settings = settings;
    this.#io = io;
    this.#timeoutMs = timeoutMs;
    this.#explicit = assignRoots(settings.roots.map((file, index) => readRoot(file, `root ${index + 1}`)));
    this.hasOwnRoots = replacementWarnings(this.#explicit).length > 0;
    this.#http = new (class extends HttpClient {
      override async request(...wanted: Parameters<HttpClient['request']>): Promise<HttpResponse> {
        const response = await super.request(...wanted);
        witnesses.addHeader(new URL(wanted[0]).host, response.headers);
        return response;
      }
    })(settings.route);
  }

  /** @throws CollateralError when there is no verdict in time, VerifyInputError for what is no evidence */
  async judge(evidence: Uint8Array, demands: Pick<InspectOptions, 'expected' | 'tcb'>): Promise<Inspection> {
    const under = async (sources: Promise<Sources>): Promise<Inspection> => {
      const options = { ...demands, roots: this.#settings.roots, at: this.#now() };
      const judged = sources.then((found) =>
        inspectEvidence(evidence, { ...options, sources: this.#recording(found) }),
      );
      const verdict = await within(this.#timeoutMs, 'looking it up', judged).catch((cause: unknown) => {
        throw codeOf(cause) === 'UNAVAILABLE'
          ? new CollateralError('COLLATERAL_UNAVAILABLE', 'no collateral came', { cause })
          : cause;
      });
      if (verdict.refusal instanceof CollateralError) throw verdict.refusal;
      return verdict;
    };
    const { collateral, config } = this.#settings;
    const cache = collateral === null ? config.core.collateralCache.directory : null;
    return under((this.#sources ??= this.#open(collateral))).catch(async (error: unknown) => {
      if (cache === null || codeOf(error) !== 'COLLATERAL_UNAVAILABLE') throw error;
      const verdict = await under(this.#open(cache)).catch(() => Promise.reject(error));
      this.usedCache = true;
      return verdict;
    });
  }

  /** The ends of the collateral in `answers`. A set that does not verify has none. */
  async endings(): Promise<readonly Ending[]> {
    const { sets, published } = await contentsOfText(recordingJson([...this.answers.values()]));
    const accept = acceptUnderAny(tdxRoots(this.#explicit), 'own date');
    const accepted = await Promise.allSettled(sets.map(async ([wanted, set]) => accept(set, wanted)));
    const ofIntel = accepted.flatMap((one) =>
      one.status === 'fulfilled' ? [intelEnding(one.value.validUntil, null)] : [],
    );
    return [...ofIntel, ...endingsIn(published)];
  }

  async close(): Promise<void> {
    this.#closed.abort();
    await this.#http.close();
  }

  #now(): Date {
    return new Date(this.#io.now() * 1000);
  }

  /** @param collateral a file or directory; null for the network */
  async #open(collateral: string | null): Promise<Sources> {
    const [explicit, { places }] = [this.#explicit, this.#settings];
    if (collateral !== null)
      return sourcesOf({ collateral }, { explicit, at: this.#now() }, this.#io).catch((cause: unknown) => {
        if (!(cause instanceof DstackError)) throw cause;
        throw new CollateralError('COLLATERAL_ANSWER_INVALID', 'it cannot be used', { cause });
      });
    const network = { http: this.#http, signal: this.#closed.signal };
    const online = createOnlineSources(places, { tdxRoots: tdxRoots(explicit), clock: () => this.#io.now(), network });
    return { ...online, amdKdsUrl: places.amdKdsUrl };
  }

  #recording({ collateral, certificates, amdKdsUrl = DEFAULT_AMD_KDS_URL }: Sources): Sources {
    const fetch: CertificateFetcher['fetch'] = async (asked, kind) => {
      const body = await certificates.fetch(asked, kind);
      const url = isOfKeyService(kind)
        ? DEFAULT_AMD_KDS_URL + asked.slice(amdKdsUrl.replace(/\/+$/, '').length)
        : asked;
      this.answers.set(url, { url, status: 200, headers: {}, body });
      return body;
    };
    const recording = recordingCollateral(collateral, RECORDED_PCCS, (answer) => this.answers.set(answer.url, answer));
    const getPckChain = async (wanted: PckChainRequest): Promise<string | null> => {
      let pem = null;
      try {
        return (pem = (await recording.getPckChain?.(wanted)) ?? null);
      } finally {
        this.lacksCertificate ||= pem === null || !isChainOf(wanted, pem);
      }
    };
    return {
      amdKdsUrl,
      certificates: { allows: (url) => certificates.allows(url), fetch },
      collateral: { ...recording, getPckChain },
    };
  }
}
