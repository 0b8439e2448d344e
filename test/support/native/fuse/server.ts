// Serves imitated evidence interfaces of the kernel on the descriptor FUSE_FD. Follows its parent's messages
// (control.ts), and ends with its parent.
import { serve } from './session.ts';
import { directory } from './nodes.ts';
import type { Order, Seen } from './control.ts';
import { imageHash } from './machine.ts';
import { Nsm } from './nsm.ts';
import { SnpGuest } from './snp-guest.ts';
import { NitroTpmProxy } from './nitro-tpm.ts';
import { Swtpm } from './swtpm.ts';
import { TdxGuest } from './tdx-guest.ts';
import { TpmDevice } from './tpm-device.ts';
import { TrustDomain } from './trust-domain.ts';
import { Tsm } from './tsm.ts';

const domain = new TrustDomain(imageHash);
const tsm = new Tsm({ name: 'tdx_guest', evidence: (inblob) => domain.quote(inblob), auxiliary: null });
const snp = new SnpGuest();
const guest = new TdxGuest(domain);
const nsm = new Nsm();
// Started with its first command.
const swtpm = new Swtpm(process.env['SWTPM_STATE'] ?? '');
const tpm = new TpmDevice(swtpm);
const nitroProxy = new NitroTpmProxy(swtpm);
const nitroTpm = new TpmDevice(nitroProxy);

const root = directory({
  tsm: tsm.root,
  snp: snp.tsm.root,
  measurements: guest.measurements,
  dev: directory({
    tdx_guest: guest.device,
    nsm: nsm.device,
    tpmrm0: tpm.device,
    'nitro-tpm': nitroTpm.device,
    'sev-guest': snp.device,
  }),
});

async function obey(order: Order): Promise<Seen> {
  if (order.tsm !== undefined) for (const each of [tsm, snp.tsm]) each.set(order.tsm);
  if (order.rtmr !== undefined) guest.set(order.rtmr);
  if (order.nsm !== undefined) nsm.set(order.nsm);
  if (order.snp !== undefined) snp.set(order.snp);
  if (order.tpm !== undefined) {
    tpm.set(order.tpm);
    nitroTpm.set(order.tpm);
    nitroProxy.faults = order.tpm;
  }
  if (order.reboot === true) {
    await swtpm.reset();
    domain.reset();
    nsm.reset();
    for (const each of [tsm, snp.tsm]) each.root.entries.clear();
  }
  return {
    inblobs: [...tsm.inblobs, ...snp.tsm.inblobs],
    reads: tsm.reads + snp.tsm.reads,
    rtmrs: domain.rtmrs,
    tpmCommands: [...tpm.commands, ...nitroTpm.commands],
    tpmLeaked: tpm.leaked + nitroTpm.leaked,
  };
}

process.on('message', (order: Order) => void obey(order).then((seen) => process.send?.(seen)));
// Ends by a signal: a thread of this process is blocked in a read of the descriptor, and exit would wait for it.
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));

await serve(Number(process.env['FUSE_FD']), root);
