import type { MessageInitShape } from '@bufbuild/protobuf';
import type { GetSvidResponseSchema } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { toWireError } from '../../http/error-map.ts';
import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issuesNoSvids } from '../identity/kms-svid-issuer.ts';
import type { Credentials, IdentitySource } from '../identity/workload-identity.ts';

/** The present SVID. A failed renewal does not fail the call, since the certificate serves until its end. */
export async function svidResponse(
  identity: IdentitySource,
  withoutKey: boolean,
  signal: AbortSignal,
): Promise<MessageInitShape<typeof GetSvidResponseSchema>> {
  const { svid, bundle } = await presentCredentials(identity, signal).catch((error: unknown) => {
    throw issuesNoSvids(error) ? new ServiceError('NOT_FOUND', 'the KMS issues no SVIDs') : error;
  });
  const failure = identity.renewalFailure();
  const renewal = failure === null ? null : toWireError(failure, true);
  return {
    key: withoutKey ? '' : p256KeyToPem(svid.key),
    certificate: certificatePem(svid.certificate),
    bundle: bundle.certificates.map(certificatePem).join(''),
    spiffeId: svid.spiffeId,
    expiresAt: BigInt(svid.notAfter),
    renewalError: renewal?.message ?? '',
    renewalCode: renewal?.code ?? '',
  };
}

async function presentCredentials(identity: IdentitySource, signal: AbortSignal): Promise<Credentials> {
  for await (const credentials of identity.credentials(signal)) return credentials;
  throw new ServiceError('NOT_READY', 'the KMS has not sent an SVID yet');
}
