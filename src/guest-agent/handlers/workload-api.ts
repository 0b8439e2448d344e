import type { JsonObject } from '@bufbuild/protobuf';
import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.ts';
import { tokenJwk } from '../../lib/crypto/jwt-svid.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import { validateToken } from '../identity/validate-token.ts';
import type { IdentitySource } from '../identity/workload-identity.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import { bindStream } from '../../http/server-stream.ts';
import { anonymous, anonymousStreams, notServed, rpcs, type Served, together } from '../../http/rpcs.ts';
import type { InGroup } from './rows.ts';

/** The groups of `[[sockets]]` that get each method. Keys that verify are public, so both groups have those of tokens. */
export const WORKLOAD_API_GROUPS: Readonly<Record<keyof typeof SpiffeWorkloadAPI.method, readonly InGroup['group'][]>> =
  {
    fetchX509SVID: ['identity'],
    fetchX509Bundles: ['identity'],
    fetchJWTSVID: ['tokens'],
    fetchJWTBundles: ['identity', 'tokens'],
    validateJWTSVID: ['identity', 'tokens'],
  };

const SECURITY_HEADER = 'workload.spiffe.io';
/** The standard's messages have no room for a failed renewal, and an error would end the stream that a client lives on. */
const RENEWAL_HEADER = 'dstack-require-renewed';

/** The SPIFFE Workload API. Whoever can open the socket is the application. */
export function workloadApiService(identity: IdentitySource): Served {
  return together(streams(identity), calls(identity));
}

function streams(identity: IdentitySource): Served {
  const { fetchX509SVID, fetchX509Bundles, fetchJWTBundles } = SpiffeWorkloadAPI.method;
  return anonymousStreams(
    bindStream(fetchX509SVID, async function* (_request, { headers, signal }) {
      checkSecurityHeader(headers.get(SECURITY_HEADER));
      if (headers.get(RENEWAL_HEADER) === 'true') identity.assertRenewed();
      for await (const { svid, bundle } of identity.credentials(signal)) {
        const { spiffeId, certificate, key } = svid;
        const authorities = Buffer.concat(bundle.certificates);
        yield { svids: [{ spiffeId, x509Svid: certificate, x509SvidKey: key.pkcs8, bundle: authorities }] };
      }
    }),

    bindStream(fetchX509Bundles, async function* (_request, { headers, signal }) {
      checkSecurityHeader(headers.get(SECURITY_HEADER));
      for await (const { trustDomain, certificates } of identity.bundles(signal))
        yield { bundles: { [`spiffe://${trustDomain}`]: Buffer.concat(certificates) } };
    }),

    bindStream(fetchJWTBundles, async function* (_request, { headers, signal }) {
      checkSecurityHeader(headers.get(SECURITY_HEADER));
      for await (const { trustDomain, tokenKeys } of identity.bundles(signal)) {
        const jwks = JSON.stringify({ keys: tokenKeys.map((spki) => tokenJwk(spki, 'jwt-svid')) });
        yield { bundles: { [`spiffe://${trustDomain}`]: Buffer.from(jwks) } };
      }
    }),
  );
}

function calls(identity: IdentitySource): Served {
  return rpcs(SpiffeWorkloadAPI, {
    fetchJWTSVID: anonymous(async ({ audience, spiffeId: wanted }, call) => {
      checkSecurityHeader(call.header(SECURITY_HEADER));
      const { spiffeId, token } = await identity.getToken(audience, evidenceOptions(call).requester);
      if (wanted !== '' && wanted !== spiffeId)
        throw new ServiceError('MEASUREMENT_NOT_FOUND', `the only identity of this machine is ${spiffeId}`);
      return { svids: [{ spiffeId, svid: token }] };
    }),

    validateJWTSVID: anonymous(async ({ audience, svid: token }, call) => {
      checkSecurityHeader(call.header(SECURITY_HEADER));
      for await (const bundle of identity.bundles(call.signal)) {
        const { spiffeId, claims } = await validateToken({ token, audience }, bundle, identity.now());
        return { spiffeId, claims: claims as JsonObject };
      }
      throw new ServiceError('NOT_READY', 'the KMS has not sent the keys of tokens yet');
    }),

    fetchX509SVID: notServed,
    fetchX509Bundles: notServed,
    fetchJWTBundles: notServed,
  });
}

/** The standard's defence against server-side request forgery. */
function checkSecurityHeader(value: unknown): void {
  if (value !== 'true') throw invalidArgument(`the Workload API needs the header "${SECURITY_HEADER}: true"`);
}
