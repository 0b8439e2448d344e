import { create, type JsonObject } from '@bufbuild/protobuf';
import type { ServiceImpl } from '@connectrpc/connect';
import { Access, Group, MethodRulesSchema } from '../../../gen/dstack/options/v1/options_pb.ts';
import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.ts';
import { tokenJwk } from '../../lib/crypto/jwt-svid.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import { validateToken } from '../identity/validate-token.ts';
import type { IdentitySource } from '../identity/workload-identity.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { serve, type Served } from '../../http/served.ts';

/** The groups of `[[sockets]]` that get each method. Keys that verify are public, so both groups have those of tokens. */
export const WORKLOAD_API_GROUPS: Readonly<Record<keyof typeof SpiffeWorkloadAPI.method, readonly Group[]>> = {
  fetchX509SVID: [Group.IDENTITY],
  fetchX509Bundles: [Group.IDENTITY],
  fetchJWTSVID: [Group.TOKENS],
  fetchJWTBundles: [Group.IDENTITY, Group.TOKENS],
  validateJWTSVID: [Group.IDENTITY, Group.TOKENS],
};

const SECURITY_HEADER = 'workload.spiffe.io';
/** The standard's messages have no room for a failed renewal, and an error would end the stream that a client lives on. */
const RENEWAL_HEADER = 'dstack-require-renewed';

/** The SPIFFE Workload API. Whoever can open the socket is the application. */
export function workloadApiService(identity: IdentitySource): Served {
  // SPIFFE's proto has none of our options.
  return serve(SpiffeWorkloadAPI, workloadApi(identity), () => create(MethodRulesSchema, { access: Access.ANONYMOUS }));
}

function workloadApi(identity: IdentitySource): ServiceImpl<typeof SpiffeWorkloadAPI> {
  return {
    async *fetchX509SVID(_request, { requestHeader, signal }) {
      checkSecurityHeader(requestHeader);
      if (requestHeader.get(RENEWAL_HEADER) === 'true') identity.assertRenewed();
      for await (const { svid, bundle } of identity.credentials(signal)) {
        const { spiffeId, certificate, key } = svid;
        const authorities = Buffer.concat(bundle.certificates);
        yield { svids: [{ spiffeId, x509Svid: certificate, x509SvidKey: key.pkcs8, bundle: authorities }] };
      }
    },

    async *fetchX509Bundles(_request, { requestHeader, signal }) {
      checkSecurityHeader(requestHeader);
      for await (const { trustDomain, certificates } of identity.bundles(signal))
        yield { bundles: { [`spiffe://${trustDomain}`]: Buffer.concat(certificates) } };
    },

    async *fetchJWTBundles(_request, { requestHeader, signal }) {
      checkSecurityHeader(requestHeader);
      for await (const { trustDomain, tokenKeys } of identity.bundles(signal)) {
        const jwks = JSON.stringify({ keys: tokenKeys.map((spki) => tokenJwk(spki, 'jwt-svid')) });
        yield { bundles: { [`spiffe://${trustDomain}`]: Buffer.from(jwks) } };
      }
    },

    async fetchJWTSVID({ audience, spiffeId: wanted }, context) {
      checkSecurityHeader(context.requestHeader);
      const { spiffeId, token } = await identity.getToken(audience, evidenceOptions(context).requester);
      if (wanted !== '' && wanted !== spiffeId)
        throw new ServiceError('MEASUREMENT_NOT_FOUND', `the only identity of this machine is ${spiffeId}`);
      return { svids: [{ spiffeId, svid: token }] };
    },

    async validateJWTSVID({ audience, svid: token }, context) {
      checkSecurityHeader(context.requestHeader);
      for await (const bundle of identity.bundles(context.signal)) {
        const { spiffeId, claims } = await validateToken({ token, audience }, bundle, identity.now());
        return { spiffeId, claims: claims as JsonObject };
      }
      throw new ServiceError('NOT_READY', 'the KMS has not sent the keys of tokens yet');
    },
  };
}

/** The standard's defence against server-side request forgery. */
function checkSecurityHeader(headers: Headers): void {
  if (headers.get(SECURITY_HEADER) !== 'true')
    throw invalidArgument(`the Workload API needs the header "${SECURITY_HEADER}: true"`);
}
