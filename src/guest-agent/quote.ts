import { formatEventLog } from '../attestation/event-log/tdx-event-json.ts';
import type { Attestation, TdxEvent } from '../attestation/evidence/attestation.ts';
import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { rtmrsOf } from '../attestation/tdx/quote.ts';
import { encodeAttestation } from '../attestation/wire/decode.ts';
import { stripForQuoteAnswer } from '../attestation/wire/strip.ts';
import { passedOn } from './requester.ts';
import { reportDataOf, type Statement } from './statement.ts';
import { unsupportedPlatform } from './unsupported-platform.ts';

const NONE = new Uint8Array();

/** Read from the quote itself; empty without one. */
type Registers = Readonly<Record<`rtmr${0 | 1 | 2 | 3}`, Uint8Array>>;

/** The answer of GetQuote (notes/guest-agent.md section 6.3). */
export interface QuoteAnswer extends Registers {
  /** TDX quote; empty on platforms without TDX. */
  readonly quote: Uint8Array;
  /** JSON text; an empty list on platforms without TDX, since published clients parse it there too. */
  readonly eventLog: string;
  /** 64 bytes. */
  readonly reportData: Uint8Array;
  readonly vmConfig: string;
  /** Versioned attestation; empty when the quote alone is enough. */
  readonly attestation: Uint8Array;
}

/** Makes evidence for callers, with one hardware quote for each call. */
export interface Quoter {
  /** @throws ServiceError INVALID_ARGUMENT above 64 bytes; EvidenceSourceError */
  getQuote(statement: Statement, options?: EvidenceOptions): Promise<QuoteAnswer>;
  /** As `getQuote`. @throws ServiceError UNSUPPORTED_PLATFORM without TDX */
  getTdxQuote(statement: Statement, options?: EvidenceOptions): Promise<QuoteAnswer>;
  /** Versioned attestation with the full event log. @throws as `getQuote` */
  attest(statement: Statement, options?: EvidenceOptions): Promise<Uint8Array>;
  /** As `attest`, always in the MessagePack form (notes/guest-api-v1.md section 7). */
  attestV1(statement: Statement, options?: EvidenceOptions): Promise<Uint8Array>;
}

export interface QuoterOptions {
  readonly evidence: EvidenceSource;
  /** Passed through verbatim. */
  readonly vmConfig: string;
  /**
   * Answer in the form of the existing simulator, which tests of its clients expect: complete event log, and always an
   * attestation. On devices the log is stripped, and the answer holds either a quote or an attestation.
   */
  readonly simulatorForm: boolean;
}

export function createQuoter({ evidence, vmConfig, simulatorForm }: QuoterOptions): Quoter {
  const attested = (
    given: Statement,
    options?: EvidenceOptions,
    reportData = reportDataOf(given),
  ): Promise<Attestation> => evidence.attest(reportData, 'challenge' in given ? passedOn(options) : options);
  const getQuote = async (given: Statement, options?: EvidenceOptions): Promise<QuoteAnswer> => {
    const reportData = reportDataOf(given);
    const attestation = await attested(given, options, reportData);
    const tdx = tdxPart(attestation);
    const [rtmr0 = NONE, rtmr1 = NONE, rtmr2 = NONE, rtmr3 = NONE] = tdx === null ? [] : rtmrsOf(tdx.quote);
    return {
      quote: tdx?.quote ?? NONE,
      eventLog: formatEventLog(simulatorForm ? (tdx?.eventLog ?? []) : stripForQuoteAnswer(tdx?.eventLog ?? [])),
      reportData,
      vmConfig,
      attestation: answered(attestation, tdx !== null, simulatorForm),
      rtmr0,
      rtmr1,
      rtmr2,
      rtmr3,
    };
  };
  return {
    getQuote,
    async getTdxQuote(given, options) {
      if (!hasTdx(evidence)) throw unsupportedPlatform(evidence.variant, 'A TDX quote', insteadOfQuote(evidence));
      return getQuote(given, options);
    },
    attest: async (given, options) => encodeAttestation(await attested(given, options)),
    attestV1: async (given, options) => encodeAttestation({ ...(await attested(given, options)), wire: 'v1' }),
  };
}

/** True when evidence from `source` holds a TDX quote. */
export function hasTdx({ variant }: Pick<EvidenceSource, 'variant'>): boolean {
  return variant === 'dstack-tdx' || variant === 'dstack-gcp-tdx';
}

function insteadOfQuote({ nsmDocument }: EvidenceSource): string {
  return nsmDocument === null ? 'Attest' : 'GetAttestation or Attest';
}

function tdxPart({
  platform,
}: Attestation): { readonly quote: Uint8Array; readonly eventLog: readonly TdxEvent[] } | null {
  return platform.kind === 'tdx' || platform.kind === 'gcp-tdx' ? platform : null;
}

function answered(attestation: Attestation, tdx: boolean, simulatorForm: boolean): Uint8Array {
  if (simulatorForm) return encodeAttestation({ ...attestation, wire: 'v1' });
  return tdx ? new Uint8Array() : encodeAttestation(attestation);
}
