import { checkAudiences, NO_ISSUER, TOKEN_ALGORITHM, tokenJwk, tokenReportData } from '../../lib/crypto/jwt-svid.ts';
import type { P256Key } from '../../lib/crypto/p256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Admission } from '../admission/admit.ts';
import { foundTcbStatus, type IssuedToken } from '../release/release-log.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { admitForIdentity, type IdentityRequest, spiffeIdOf, type SvidDependencies } from './admit-identity.ts';
import { checkChallenge } from './challenge.ts';
import type { CLAIMS } from './openid-documents.ts';

export interface JwtSvidRequest extends IdentityRequest {
  readonly audiences: readonly string[];
}

export interface IssuedJwtSvid {
  readonly spiffeId: string;
  readonly token: string;
  /** Unix seconds. */
  readonly issuedAt: bigint;
  readonly expiresAt: bigint;
}

type Claims = Partial<Record<(typeof CLAIMS)[number], string | number | readonly string[]>>;

/**
 * IssueJwtSvid (spec/identity.md section 4). The requester chooses the audiences and nothing else.
 * @throws ServiceError NOT_FOUND (no issuer), INVALID_ARGUMENT (audiences), UNAUTHORIZED (challenge); otherwise as
 *   `signCertificate`
 */
export async function issueJwtSvid(request: JwtSvidRequest, dependencies: SvidDependencies): Promise<IssuedJwtSvid> {
  const { keyring, trustDomain, clock, random, releases } = dependencies;
  const { audiences, challenge } = request;
  const { issuer } = trustDomain;
  if (issuer === null) throw new ServiceError('NOT_FOUND', NO_ISSUER);
  checkAudiences(audiences);
  const { challengeKey, tokenKey } = trustDomain.authority(keyring);
  const challenged = checkChallenge(challengeKey, challenge, clock());
  const reportData = tokenReportData(challenge, audiences);
  const { verified, admission } = await admitForIdentity(request, { reportData, audiences }, dependencies);

  const now = Math.floor(clock());
  const bundle = trustDomain.bundle(keyring, now, dependencies.registry());
  // Counted from the challenge, so whoever replays the request gets no token that lasts longer.
  const issuedAt = Math.min(now, challenged);
  const expiresAt = issuedAt + trustDomain.tokenLifetime;
  if (expiresAt <= now)
    throw new ServiceError('NOT_READY', 'the challenge is older than the lifetime of a token: ask with a new one');
  const subject = spiffeIdOf(admission, bundle.trustDomain);
  const record: IssuedToken = { id: hex(random(16)), subject, audiences, issuedAt, expiresAt };
  await releases.append({ method: 'IssueJwtSvid', peer: request.peer, verified, admission, token: record });
  const standard = { iss: issuer, sub: subject, aud: audiences, iat: issuedAt, exp: expiresAt, jti: record.id };
  const token = await sign({ ...standard, ...evidenceClaims(verified, admission) }, tokenKey);
  return { spiffeId: subject, token, issuedAt: BigInt(issuedAt), expiresAt: BigInt(expiresAt) };
}

/** A value that the evidence lacks, or that was not checked, has no claim. A relying party that demands it then refuses. */
function evidenceClaims(verified: VerifiedAttestation, { bootInfo, imageChecked }: Admission): Claims {
  const claims = {
    compose_hash: bootInfo.composeHash,
    os_image_hash: imageChecked ? bootInfo.osImageHash : '',
    instance_id: bootInfo.instanceId,
    platform: bootInfo.teeVariant,
    tcb_status: foundTcbStatus(verified),
  } satisfies Claims;
  return Object.fromEntries(Object.entries(claims).filter(([, value]) => value !== ''));
}

async function sign(claims: Claims, key: P256Key): Promise<string> {
  const { CompactSign } = await import('jose/jws/compact/sign');
  return new CompactSign(Buffer.from(JSON.stringify(claims)))
    .setProtectedHeader({ alg: TOKEN_ALGORITHM, kid: tokenJwk(key.spki, 'sig').kid, typ: 'JWT' })
    .sign(key.privateKey);
}
