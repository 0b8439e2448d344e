import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import { encodeAttestation } from '../../attestation/wire/decode.js';
import { type P256Key, randomP256Key } from '../../lib/crypto/p256.js';
import { svidReportData } from '../../lib/crypto/svid-report-data.js';
import { hex } from '../../lib/encoding/hex.js';
import type { JsonFields } from '../../lib/encoding/json-fields.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import { KmsClientError } from '../../lib/errors/kms-client-error.js';
import type { PublishedBundle, Svid, SvidIssuer } from './svid-issuer.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import type { KmsClient } from '../../client/kms-client.js';
import type { KmsReplicas } from '../../client/kms-replicas.js';

const MAX_UINT32 = 0xffff_ffff;
const MAX_AUTHORITIES = 1024;

export interface KmsSvidIssuerOptions {
  readonly replicas: KmsReplicas<Pick<KmsClient, 'getIdentityBundle' | 'issueSvid'>>;
  readonly evidence: EvidenceSource;
  readonly vmConfig: string;
  readonly random: (length: number) => Uint8Array;
}

/** The client's side of spec/identity.md section 2. */
export function createKmsSvidIssuer({ replicas, evidence, vmConfig, random }: KmsSvidIssuerOptions): SvidIssuer {
  return {
    bundle(signal, isPlausible = () => true) {
      let doubtful: PublishedBundle | null = null;
      return replicas
        .ask(async (kms) => {
          const bundle = readBundle(await kms.getIdentityBundle(signal));
          if (isPlausible(bundle.timestamp)) return bundle;
          doubtful ??= bundle;
          throw new KmsClientError('KMS_ANSWER_INVALID', "its clock differs from this machine's by over a minute");
        })
        .catch((error: unknown) => doubtful ?? refuse(error));
    },
    async issue(challenge, signal) {
      const key = randomP256Key(random);
      const reportData = svidReportData(key.spki, challenge);
      const request = {
        public_key: hex(key.spki),
        challenge: hex(challenge),
        attestation: hex(encodeAttestation(await evidence.attest(reportData, { signal }).catch(refuse))),
        signature: hex(key.sign(reportData)),
        vm_config: vmConfig,
      };
      return replicas.ask(async (kms) => readSvid(await kms.issueSvid(request, signal), key)).catch(refuse);
    },
  };
}

function readBundle(response: JsonFields): PublishedBundle {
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
  };
}

function readSvid(response: JsonFields, key: P256Key): Svid {
  const certificate = response.hex('certificate', null);
  const { spki, notBefore, notAfter } = parseCertificate(certificate);
  if (!Buffer.from(spki).equals(key.spki)) throw response.refusal('certificate', 'is for another key');
  const bundle = readBundle(response.object('bundle'));
  return { spiffeId: response.string('spiffe_id'), certificate, key, notBefore, notAfter, bundle };
}

/** Clients of the Workload API retry after PERMISSION_DENIED and UNAVAILABLE, and give up after INVALID_ARGUMENT. */
function refuse(cause: unknown): never {
  const kmsCode = cause instanceof KmsClientError ? cause.kmsCode : null;
  if (kmsCode === 'MEASUREMENT_NOT_FOUND' || kmsCode === 'UNAUTHORIZED')
    throw new ServiceError('MEASUREMENT_NOT_FOUND', 'no identity issued', { cause });
  throw new ServiceError('NOT_READY', 'no identity is available', { cause });
}
