// Serves the simulated devices of the launch in the given file on the FUSE descriptor 3.
import { readFileSync } from 'node:fs';
import { NO_SNP_FAULTS } from '../../native/fuse/faults.ts';
import { directory, type Node } from '../../native/fuse/nodes.ts';
import { serve } from '../../native/fuse/session.ts';
import type { Launch } from '../guest.ts';

async function tdx({ imageHash, vmConfig, binding }: Launch): Promise<Record<string, Node>> {
  const { TrustDomain } = await import('../../native/fuse/trust-domain.ts');
  const { TdxGuest } = await import('../../native/fuse/tdx-guest.ts');
  const { Tsm } = await import('../../native/fuse/tsm.ts');
  const domain = new TrustDomain(Buffer.from(imageHash, 'hex'), vmConfig, Buffer.from(binding, 'hex'));
  const { device, measurements } = new TdxGuest(domain);
  const tsm = new Tsm({ name: 'tdx_guest', evidence: (inblob) => domain.quote(inblob), auxiliary: null });
  return { tsm: tsm.root, measurements, tdx_guest: device };
}

async function sevSnp({ vmConfig, mrConfig }: Launch): Promise<Record<string, Node>> {
  const { SnpGuest } = await import('../../native/fuse/snp-guest.ts');
  const guest = new SnpGuest();
  guest.set({ ...NO_SNP_FAULTS, launch: { vmConfig, mrConfig } });
  return { tsm: guest.tsm.root, 'sev-guest': guest.device };
}

const launch = JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8')) as Launch;
await serve(3, directory(await (launch.platform === 'tdx' ? tdx : sevSnp)(launch)));
