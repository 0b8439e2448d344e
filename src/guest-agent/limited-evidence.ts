import { timingSafeEqual } from 'node:crypto';
import type { EvidenceOptions, EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { isTokenReportData } from '../lib/crypto/jwt-svid.ts';
import { makeProofForAgent, PROOF_KEY_NAME } from '../lib/crypto/key-proof.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import type { WantedCertificate } from '../client/cert-signer.ts';
import { isForCallsToKms } from '../client/prove.ts';
import type { Quoter } from './quote.ts';
import { reportDataOf, type Statement } from './statement.ts';
import type { TlsKeys } from './tls-key.ts';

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
    quoter: checkedQuoter(quoter, (statement, method) => {
      if ('challenge' in statement) return;
      if (!unrestricted.has(method))
        throw invalidArgument('challenge is missing: this socket attests nothing else, and no GPUs');
      check('report_data', reportDataOf(statement));
    }),
    tlsKeys: checkedTlsKeys(tlsKeys, ({ embedQuote }) => {
      if (embedQuote && !hasKeys) throw invalidArgument(`usage_ra_tls: a certificate with evidence ${GETS_KEYS}`);
    }),
  };
}

/**
 * The same for every socket on SEV-SNP. A KMS cannot tell there whether a boot or an application has ordered evidence, and so
 * requires no proof (spec/key-release.md section 5.4). This agent therefore makes only evidence that gets nothing from a KMS,
 * or that would have a proof on another platform.
 */
export function limitedOnSevSnp({ evidence, quoter, tlsKeys }: EvidenceMakers, proofKey: Uint8Array): EvidenceMakers {
  return {
    evidence,
    quoter: {
      ...checkedQuoter(quoter, (statement) => {
        if ('challenge' in statement || 'site' in statement) return;
        const reportData = reportDataOf(statement);
        if ('proof' in statement) checkProof(statement.proof, makeProofForAgent(proofKey, reportData));
        else if (!isFree(reportData))
          throw invalidArgument(
            `report_data: on SEV-SNP only the first ${FREE_BYTES} bytes may differ from zero, because evidence over more can get the keys of the application. Send a SHA-256, or a verifier's bytes as challenge`,
          );
      }),
      // It makes no evidence here, and its refusal names the call to use.
      getTdxQuote: quoter.getTdxQuote,
    },
    tlsKeys: checkedTlsKeys(tlsKeys, (wanted, isRandom) => {
      if (wanted.embedQuote && !(isRandom && isForCallsToKms(wanted)))
        throw invalidArgument(
          "usage_ra_tls: on SEV-SNP the key of a certificate with evidence can get the keys of the application, so it must be a random key with usage_client_auth and without usage_server_auth. Leave usage_ra_tls out for a server, and name the certificate in the SDK's attestation endpoint",
        );
    }),
  };
}

function checkedQuoter(quoter: Quoter, check: (statement: Statement, method: 'GetQuote' | 'Attest') => void): Quoter {
  const checked =
    <T>(
      method: 'GetQuote' | 'Attest',
      make: (statement: Statement, options?: EvidenceOptions) => Promise<T>,
    ): typeof make =>
    async (statement, options) => {
      check(statement, method);
      return make(statement, options);
    };
  return {
    getQuote: checked('GetQuote', quoter.getQuote),
    getTdxQuote: checked('GetQuote', quoter.getTdxQuote),
    attest: checked('Attest', quoter.attest),
    attestV1: checked('Attest', quoter.attestV1),
  };
}

function checkedTlsKeys(tlsKeys: TlsKeys, check: (wanted: WantedCertificate, isRandom: boolean) => void): TlsKeys {
  return {
    async fresh(wanted, options) {
      check(wanted, true);
      return tlsKeys.fresh(wanted, options);
    },
    async derived(path, wanted, options) {
      check(wanted, false);
      return tlsKeys.derived(path, wanted, options);
    },
  };
}

/** @throws ServiceError INVALID_ARGUMENT */
function checkProof(given: Uint8Array, right: Uint8Array): void {
  if (given.length !== right.length || !timingSafeEqual(given, right))
    throw invalidArgument(
      `proof is not the HMAC-SHA-256 of the 64 bytes of report data under the key ${PROOF_KEY_NAME}`,
    );
}

function isFree(data: Uint8Array): boolean {
  return data.subarray(FREE_BYTES).every((byte) => byte === 0);
}

/** @throws ServiceError INVALID_ARGUMENT */
function checkFree(field: string, data: Uint8Array): void {
  if (isFree(data)) return;
  throw invalidArgument(
    `${field}: only the first ${FREE_BYTES} bytes may differ from zero; evidence over more ${GETS_KEYS}`,
  );
}
