import { SpiffeWorkloadAPI } from '../../../gen/spiffe/workload/workload_pb.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import type { IdentitySource } from '../identity/workload-identity.js';
import { bindStream } from '../../http/server-stream.js';
import { anonymousStreams, type Served } from '../../http/rpcs.js';

/** The SPIFFE Workload API. Whoever can open the socket is the application. */
export function workloadApiService(identity: IdentitySource): Served {
  const { fetchX509SVID, fetchX509Bundles } = SpiffeWorkloadAPI.method;
  return anonymousStreams(
    bindStream(fetchX509SVID, async function* (_request, { headers, signal }) {
      checkSecurityHeader(headers);
      for await (const { svid, bundle } of identity.credentials(signal)) {
        const { spiffeId, certificate, key } = svid;
        const authorities = Buffer.concat(bundle.certificates);
        yield { svids: [{ spiffeId, x509Svid: certificate, x509SvidKey: key.pkcs8, bundle: authorities }] };
      }
    }),

    bindStream(fetchX509Bundles, async function* (_request, { headers, signal }) {
      checkSecurityHeader(headers);
      for await (const { trustDomain, certificates } of identity.bundles(signal))
        yield { bundles: { [`spiffe://${trustDomain}`]: Buffer.concat(certificates) } };
    }),
  );
}

/** The standard's defence against server-side request forgery. */
function checkSecurityHeader(headers: Headers): void {
  if (headers.get('workload.spiffe.io') !== 'true')
    throw invalidArgument('the Workload API needs the header "workload.spiffe.io: true"');
}
