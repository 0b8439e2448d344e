import { encodeAttestation } from '../attestation/wire/decode.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { ServiceError, type ServiceCode } from '../lib/errors/service-error.ts';
import type { CertificateRequest, CertSigner } from './cert-signer.ts';
import { signCsr } from '../lib/x509/csr.ts';
import type { KmsClient } from './kms-client.ts';
import type { KmsReplicas } from './kms-replicas.ts';

/**
 * Has the KMS sign certificates (notes/guest-agent.md section 6.1).
 * @param vmConfig VM configuration that the KMS checks the measurements against
 */
export function createKmsCertSigner(replicas: KmsReplicas<Pick<KmsClient, 'signCert'>>, vmConfig: string): CertSigner {
  return {
    async sign(request, signal) {
      const { csr, signature } = await attestedCsr(request);
      try {
        return await replicas.ask((kms) => kms.signCert(csr, signature, vmConfig, signal, request.proof), signal);
      } catch (cause) {
        throw forCaller(cause);
      }
    },
  };
}

/**
 * A certificate request for `KmsClient.signCert`. It carries the full evidence, preimages included, since verifiers
 * need them for version 2 events; the KMS strips the evidence that goes into the certificate.
 */
export async function attestedCsr(request: CertificateRequest): Promise<ReturnType<typeof signCsr>> {
  const config = {
    organization: null,
    subject: request.subject,
    subjectAltNames: request.altNames,
    serverAuth: request.serverAuth,
    clientAuth: request.clientAuth,
    withAttestation: request.embedQuote,
    withAppInfo: request.embedAppInfo,
    notBefore: request.notBefore,
    notAfter: request.notAfter,
  };
  return signCsr(request.key, config, encodeAttestation(await request.attest()));
}

/** Codes of KMS refusals that are passed on to applications; all others stay internal. */
const PASSED_ON: ReadonlySet<string> = new Set<ServiceCode>([
  'UNAUTHORIZED',
  'MEASUREMENT_NOT_FOUND',
  'INVALID_ARGUMENT',
  'RESOURCE_EXHAUSTED',
  'NOT_READY',
]);

/** The failure of a call to the KMS, as an application sees it. */
export function forCaller(cause: unknown, context = 'Failed to sign the CSR'): unknown {
  if (!(cause instanceof KmsClientError)) return cause;
  if (cause.code !== 'KMS_REFUSED' || cause.kmsCode === 'INTERNAL_ERROR' || cause.kmsCode === 'DEADLINE_EXCEEDED')
    return new ServiceError('NOT_READY', `${context}: the KMS cannot be used now`, { cause });
  // KMS versions without codes explain a refusal only in words, and refuse only because of the request's evidence.
  const code = cause.kmsCode !== null && PASSED_ON.has(cause.kmsCode) ? (cause.kmsCode as ServiceCode) : 'UNAUTHORIZED';
  return new ServiceError(code, `${context}: ${cause.message}`, { cause });
}
