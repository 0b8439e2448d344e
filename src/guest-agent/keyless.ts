import type { EvidenceSource } from '../attestation/evidence/evidence-source.js';
import { invalidArgument } from '../lib/errors/service-error.js';
import type { WantedCertificate } from '../client/cert-signer.js';
import type { Quoter } from './quote.js';
import type { TlsKeys } from './tls-key.js';

/** What makes evidence and certificates for applications. */
export interface EvidenceMakers {
  readonly evidence: EvidenceSource;
  readonly quoter: Quoter;
  readonly tlsKeys: TlsKeys;
}

/** Bytes of report data that callers without keys may choose; the others are zero. */
const FREE_BYTES = 32;

const GETS_KEYS = 'can get the keys of the application, which this socket does not give';

/**
 * The same for callers that must not have the keys of the application. A KMS gives them to whoever shows evidence over a
 * TLS key of his own, and that is 64 bytes of SHA-512 (`certificateReportData`). With half of them zero, nobody finds a
 * key that fits.
 */
export function keyless({ evidence, quoter, tlsKeys }: EvidenceMakers): EvidenceMakers {
  const { nsmDocument } = evidence;
  return {
    evidence: {
      ...evidence,
      nsmDocument:
        nsmDocument === null
          ? null
          : async (request, options) => {
              checkFree('user_data', request.userData ?? new Uint8Array());
              return nsmDocument(request, options);
            },
    },
    quoter: {
      getQuote: checked(quoter.getQuote),
      getTdxQuote: checked(quoter.getTdxQuote),
      attest: checked(quoter.attest),
      attestV1: checked(quoter.attestV1),
    },
    tlsKeys: {
      async fresh(wanted, options) {
        checkPlain(wanted);
        return tlsKeys.fresh(wanted, options);
      },
      async derived(path, wanted, options) {
        checkPlain(wanted);
        return tlsKeys.derived(path, wanted, options);
      },
    },
  };
}

function checked<A extends readonly unknown[], T>(
  make: (reportData: Uint8Array, ...more: A) => Promise<T>,
): (reportData: Uint8Array, ...more: A) => Promise<T> {
  return async (reportData, ...more) => {
    checkFree('report_data', reportData);
    return make(reportData, ...more);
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
