import type { Requester } from '../../attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import type { KmsClient } from '../../client/kms-client.ts';
import type { KmsReplicas } from '../../client/kms-replicas.ts';
import { NO_ISSUER, tokenReportData } from '../../lib/crypto/jwt-svid.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { RequestOf, ResponseOf } from '../../client/messages.ts';
import { KmsClientError } from '../../lib/errors/kms-client-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { askBundle, type KmsSvidIssuerOptions, proofOfRequest, refusalOf } from './kms-svid-issuer.ts';
import type { PublishedBundle } from './svid-issuer.ts';
import { CLOCK_TOLERANCE } from './svid-renewal.ts';
import type { Token, TokenIssuer } from './token-cache.ts';

export interface KmsTokenIssuerOptions extends Pick<KmsSvidIssuerOptions, 'evidence' | 'prove' | 'vmConfig'> {
  readonly replicas: KmsReplicas<Pick<KmsClient, 'getIdentityBundle' | 'issueJwtSvid'>>;
  /** Unix seconds. */
  readonly clock: () => number;
  /** Ends all requests. */
  readonly signal: AbortSignal;
}

/** The client's side of spec/identity.md section 4. */
export function createKmsTokenIssuer({
  replicas,
  evidence,
  prove,
  vmConfig,
  clock,
  signal,
}: KmsTokenIssuerOptions): TokenIssuer {
  /** Seconds by which the last KMS was ahead of this guest. */
  let lead = 0;

  async function bundle(): Promise<PublishedBundle> {
    const isPlausible = (time: number): boolean =>
      [0, lead].some((known) => Math.abs(time - clock() - known) <= CLOCK_TOLERANCE);
    const published = await askBundle(replicas, signal, isPlausible, ({ tokenIssuer }) => {
      if (tokenIssuer === undefined) throw new KmsClientError('KMS_REFUSED', NO_ISSUER, { kmsCode: 'NOT_FOUND' });
    });
    lead = published.timestamp - clock();
    return published;
  }

  async function ask(
    { challenge, rootEpoch }: PublishedBundle,
    audiences: readonly string[],
    requester?: Requester,
  ): Promise<Token> {
    // Other callers may wait for this token too, so the deadline of the first does not count.
    const options = { signal, requester: requester && { ...requester, waitMs: null } };
    const reportData = tokenReportData(challenge, audiences);
    const attestation = await evidence.attest(reportData, options);
    const request: RequestOf<'IssueJwtSvid'> = {
      audiences,
      challenge: hex(challenge),
      attestation: hex(encodeAttestation(attestation)),
      vm_config: vmConfig,
      proof: await proofOfRequest(prove, reportData),
    };
    return replicas.ask(async (kms) => readToken(await kms.issueJwtSvid(request, signal), rootEpoch), signal);
  }

  async function issue(audiences: readonly string[], requester?: Requester): Promise<Token> {
    const first = await bundle();
    try {
      return await ask(first, audiences, requester);
    } catch (error) {
      if (kmsCodeOf(error) !== 'UNAUTHORIZED') throw error;
      // A new root refuses the challenge of the one before it, which is no refusal of the application.
      const second = await bundle();
      if (second.rootEpoch === first.rootEpoch) throw error;
      return ask(second, audiences, requester);
    }
  }

  return {
    bundle,
    issue: (audiences, requester) =>
      issue(audiences, requester).catch((error: unknown) => {
        throw kmsCodeOf(error) === 'NOT_FOUND' ? new ServiceError('NOT_FOUND', NO_ISSUER) : refusalOf(error, 'token');
      }),
  };
}

const kmsCodeOf = (error: unknown): string | null => (error instanceof KmsClientError ? error.kmsCode : null);

/** @param rootEpoch of the challenge, which no other root accepts */
function readToken(response: ResponseOf<'IssueJwtSvid'>, rootEpoch: number): Token {
  const token = response.string('token');
  // It goes into files and headers as it is.
  if (!/^[\w-]+\.[\w-]+\.[\w-]+$/.test(token)) throw response.refusal('token', 'is no JWT');
  return {
    spiffeId: response.string('spiffe_id'),
    token,
    rootEpoch,
    issuedAt: response.integer('issued_at', Number.MAX_SAFE_INTEGER),
    expiresAt: response.integer('expires_at', Number.MAX_SAFE_INTEGER),
  };
}
