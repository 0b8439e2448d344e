// Serves an enclave's /dev/nsm on the FUSE descriptor 3. The arguments are its first PCRs, in hex.
import { directory } from '../../../native/fuse/nodes.ts';
import { Nsm } from '../../../native/fuse/nsm.ts';
import { serve } from '../../../native/fuse/session.ts';

const pcrs = process.argv.slice(2).map((pcr) => Buffer.from(pcr, 'hex'));
await serve(3, directory({ nsm: new Nsm(pcrs).device }));
