// Serves an enclave's /dev/nsm on the FUSE descriptor 3. The arguments are its first PCRs, in hex.
import { directory } from '../../../native/fuse/nodes.js';
import { Nsm } from '../../../native/fuse/nsm.js';
import { serve } from '../../../native/fuse/session.js';

const pcrs = process.argv.slice(2).map((pcr) => Buffer.from(pcr, 'hex'));
await serve(3, directory({ nsm: new Nsm(pcrs).device }));
