import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.js';
import { isTokenReportData } from '../lib/crypto/jwt-svid.js';
import { invalidArgument } from '../lib/errors/service-error.js';
import type { WantedCertificate } from '../client/cert-signer.js';
import type { Quoter } from './quote.js';
import type { Statement } from './statement.js';
import type { TlsKeys } from './tls-key.js';

/** The makers of evidence and certificates for applications. */
export interface EvidenceMakers {
  readonly evidence: EvidenceSource;
  readonly quoter: Quoter;
  readonly tlsKeys: TlsKeys;
}

/** Bytes of report data that callers without keys may choose; the others are zero. */
const FREE_BYTES = 32;

export interface SocketRights {
  readonly methods: ReadonlySet<string>;
  /** Those that the socket has by another entry than the group `challenge`, so that they take report data. */
  readonly unrestricted: ReadonlySet<string>;
}

const GETS_KEYS = 'can get the keys of the application, which this socket does not give';

/**
 * The same for a socket with these methods, whose callers must not get from the KMS what the socket does not give.
 *
 * A KMS gives keys to whoever shows evidence over a TLS key of his own, and that is 64 bytes of SHA-512
 * (`certificateReportData`). With half of them zero, nobody finds a key that fits. Evidence for a token has a tag.
 * The statement of a KMS about its root has 32 bytes and looks like any hash, so only `challenge` excludes it.
 */
export function limitedTo(
  { methods, unrestricted }: SocketRights,
  { evidence, quoter, tlsKeys }: EvidenceMakers,
): EvidenceMakers {
  const hasKeys = methods.has('GetKey');
  const hasTokens = methods.has('GetToken') || methods.has('FetchJWTSVID');
  const check = (field: string, data: Uint8Array): void => {
    if (!hasKeys) checkFree(field, data);
    if (!hasTokens && isTokenReportData(data))
      throw invalidArgument(`${field}: evidence over these bytes can get a token, which this socket does not give`);
  };
  const checked =
    <T>(method: string, make: (statement: Statement, options?: EvidenceOptions) => Promise<T>): typeof make =>
    async (statement, options) => {
      if ('challenge' in statement) return make(statement, options);
      if (!unrestricted.has(method))
        throw invalidArgument('challenge is missing: this socket attests nothing else, and no GPUs');
      check('report_data', statement);
      return make(statement, options);
    };
  const { nsmDocument } = evidence;
  return {
    evidence: {
      ...evidence,
      nsmDocument:
        nsmDocument === null
          ? null
          : async (request, options) => {
              check('user_data', request.userData ?? new Uint8Array());
              return nsmDocument(request, options);
            },
    },
    quoter: {
      getQuote: checked('GetQuote', quoter.getQuote),
      getTdxQuote: checked('GetQuote', quoter.getTdxQuote),
      attest: checked('Attest', quoter.attest),
      attestV1: checked('Attest', quoter.attestV1),
    },
    tlsKeys: hasKeys ? tlsKeys : withoutEvidence(tlsKeys),
  };
}

function withoutEvidence(tlsKeys: TlsKeys): TlsKeys {
  return {
    async fresh(wanted, options) {
      checkPlain(wanted);
      return tlsKeys.fresh(wanted, options);
    },
    async derived(path, wanted, options) {
      checkPlain(wanted);
      return tlsKeys.derived(path, wanted, options);
    },
  };
}

/** @throws ServiceError INVALID_ARGUMENT */
function checkPlain({ embedQuote }: WantedCertificate): void {
  if (embedQuote) throw invalidArgument(`usage_ra_tls: a certificate with evidence ${GETS_KEYS}`);
}

/** @throws ServiceError INVALID_ARGUMENT */
function checkFree(field: string, data: Uint8Array): void {
  if (data.subarray(FREE_BYTES).every((byte) => byte === 0)) return;
  throw invalidArgument(
    `${field}: only the first ${FREE_BYTES} bytes may differ from zero; evidence over more ${GETS_KEYS}`,
  );
}
