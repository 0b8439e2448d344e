// Serves the guest's simulated devices on the FUSE descriptor 3.
import { directory } from '../../native/fuse/nodes.ts';
import { serve } from '../../native/fuse/session.ts';
import { Swtpm } from '../../native/fuse/swtpm.ts';
import { TdxGuest } from '../../native/fuse/tdx-guest.ts';
import { TpmDevice } from '../../native/fuse/tpm-device.ts';
import { TrustDomain } from '../../native/fuse/trust-domain.ts';
import { Tsm } from '../../native/fuse/tsm.ts';
import { ppidOf } from '../host.ts';
import { readLaunch } from './launch.ts';

const { platform, imageHash, measured, mrConfigId, host } = readLaunch();
const domain = new TrustDomain(Buffer.from(imageHash, 'hex'), measured, Buffer.from(mrConfigId, 'hex'), ppidOf(host));
const guest = new TdxGuest(domain);

await serve(
  3,
  directory({
    tsm: new Tsm({ name: 'tdx_guest', evidence: (inblob) => domain.quote(inblob), auxiliary: null }).root,
    measurements: guest.measurements,
    tdx_guest: guest.device,
    ...(platform === 'gcp-tdx' && { tpmrm0: new TpmDevice(new Swtpm('/run/hardware/tpm')).device }),
  }),
);
