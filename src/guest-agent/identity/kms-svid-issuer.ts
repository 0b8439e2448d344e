import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { type P256Key, randomP256Key } from '../../lib/crypto/p256.ts';
import { svidReportData } from '../../lib/crypto/svid-report-data.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { Fields, IdentityBundle, RequestOf, ResponseOf, TokenIssuer } from '../../client/messages.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { KmsClientError, kmsCodeOf } from '../../lib/errors/kms-client-error.ts';
import type { PublishedBundle, Svid, SvidIssuer } from './svid-issuer.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import type { KmsClient } from '../../client/kms-client.ts';
import type { KmsReplicas } from '../../client/kms-replicas.ts';
import { saysNoSuchMethod } from '../../client/upstream-sentences.ts';
import type { Prove } from '../../client/prove.ts';
import { LAST_SECOND } from '../../lib/x509/validity.ts';

const MAX_UINT32 = 0xffff_ffff;
const MAX_AUTHORITIES = 1024;

export interface KmsSvidIssuerOptions {
  readonly replicas: KmsReplicas<Pick<KmsClient, 'getIdentityBundle' | 'issueSvid'>>;
  readonly evidence: EvidenceSource;
  readonly prove: Prove;
  readonly vmConfig: string;
  readonly random: (length: number) => Uint8Array;
}

/** The client's side of spec/identity.md section 2. */
export function createKmsSvidIssuer({ replicas, evidence, prove, vmConfig, random }: KmsSvidIssuerOptions): SvidIssuer {
  return {
    bundle: (signal, isPlausible = () => true) => askBundle(replicas, signal, isPlausible).catch(refuse),
    async issue(challenge, signal) {
      const key = randomP256Key(random);
      const reportData = svidReportData(key.spki, challenge);
      const request: RequestOf<'IssueSvid'> = {
        public_key: hex(key.spki),
        challenge: hex(challenge),
        attestation: hex(encodeAttestation(await evidence.attest(reportData, { signal }).catch(refuse))),
        signature: hex(key.sign(reportData)),
        vm_config: vmConfig,
        proof: await proofOfRequest(prove, reportData),
      };
      return replicas.ask(async (kms) => readSvid(await kms.issueSvid(request, signal), key)).catch(refuse);
    },
  };
}

/** The challenge in the report data ends soon, by the KMS's clock, so the proof needs no end of its own. */
export async function proofOfRequest(prove: Prove, reportData: Uint8Array): Promise<string | undefined> {
  const proof = await prove(reportData, LAST_SECOND);
  return proof === null ? undefined : hex(proof);
}

/**
 * The bundle of a KMS whose time is plausible, if there is one, and else of another.
 * @param check throws KmsClientError for a bundle that will not do
 */
export function askBundle(
  replicas: KmsReplicas<Pick<KmsClient, 'getIdentityBundle'>>,
  signal: AbortSignal,
  isPlausible: (timestamp: number) => boolean,
  check: (bundle: PublishedBundle) => void = () => undefined,
): Promise<PublishedBundle> {
  let doubtful: PublishedBundle | null = null;
  return replicas
    .ask(async (kms) => {
      const bundle = readBundle(await kms.getIdentityBundle(signal));
      check(bundle);
      if (isPlausible(bundle.timestamp)) return bundle;
      doubtful ??= bundle;
      throw new KmsClientError('KMS_ANSWER_INVALID', "its clock differs from this machine's by over a minute");
    }, signal)
    .catch((error: unknown) => doubtful ?? Promise.reject(error));
}

function readBundle(response: Fields<IdentityBundle>): PublishedBundle {
  const rootEpoch = response.integer('root_epoch', MAX_UINT32);
  const authorities = response.objects('authorities', MAX_AUTHORITIES).map((authority) => ({
    rootEpoch: authority.integer('root_epoch', MAX_UINT32),
    certificate: authority.hex('certificate', null),
  }));
  if (!authorities.some((authority) => authority.rootEpoch === rootEpoch))
    throw response.refusal('authorities', 'lacks the CA that signs');
  return {
    trustDomain: response.string('trust_domain'),
    authorities,
    rootEpoch,
    svidLifetime: response.integer('svid_lifetime', MAX_UINT32),
    timestamp: response.integer('timestamp', Number.MAX_SAFE_INTEGER),
    challenge: response.hex('challenge', null),
    ...(response.value('token_issuer') ? { tokenIssuer: readTokenIssuer(response.object('token_issuer')) } : {}),
  };
}

function readTokenIssuer(issuer: Fields<TokenIssuer>): NonNullable<PublishedBundle['tokenIssuer']> {
  return {
    lifetime: issuer.integer('lifetime', MAX_UINT32),
    keys: issuer.objects('keys', MAX_AUTHORITIES).map((key) => ({
      rootEpoch: key.integer('root_epoch', MAX_UINT32),
      publicKey: key.hex('public_key', 91),
    })),
  };
}

function readSvid(response: ResponseOf<'IssueSvid'>, key: P256Key): Svid {
  const certificate = response.hex('certificate', null);
  const { spki, notBefore, notAfter } = parseCertificate(certificate);
  if (!Buffer.from(spki).equals(key.spki)) throw response.refusal('certificate', 'is for another key');
  const bundle = readBundle(response.object('bundle'));
  return { spiffeId: response.string('spiffe_id'), certificate, key, notBefore, notAfter, bundle };
}

/** Clients of the Workload API retry after PERMISSION_DENIED and UNAVAILABLE, and give up after INVALID_ARGUMENT. */
export function refusalOf(cause: unknown, wanted: 'identity' | 'token'): ServiceError {
  const kmsCode = cause instanceof KmsClientError ? cause.kmsCode : null;
  return kmsCode === 'MEASUREMENT_NOT_FOUND' || kmsCode === 'UNAUTHORIZED'
    ? new ServiceError('MEASUREMENT_NOT_FOUND', `no ${wanted} issued`, { cause })
    : new ServiceError(
        'NOT_READY',
        `no ${wanted} is available${cause instanceof KmsClientError ? ' from the KMS' : ''}`,
        { cause },
      );
}

/** True for this issuer's refusal if the KMS has no identities at all, like upstream's. */
export function issuesNoSvids(refusal: unknown): boolean {
  return kmsCodeOf(refusal) === 'NOT_FOUND' || saysNoSuchMethod(refusal, 'GetIdentityBundle');
}

function refuse(cause: unknown): never {
  throw refusalOf(cause, 'identity');
}
