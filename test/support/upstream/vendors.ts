// The vendors of the simulated devices: their roots and collateral as files, and their services on loopback.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { developmentRootFiles } from '../../../src/simulator/roots.ts';
import { developmentSnpMinimum } from '../../../src/simulator/snp/snp-machine.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { cleanups } from '../cleanups.ts';
import { seed } from '../native/fuse/machine.ts';

const ROOTS = developmentRootFiles(seed);

/** Named as in a workspace of development-kms.ts. @param now Unix seconds */
export const vendorFiles = (now: number): Readonly<Record<string, string>> => ({
  ...ROOTS,
  'sev-snp-minimum.json': JSON.stringify(developmentSnpMinimum()),
  'collateral.json': recordingJson(vendorAnswers(seed, { now })),
});

/** The table `root_ca` of both projects, for those files in `directory`. */
export const rootsIn = (directory: string): Readonly<Record<string, string>> => ({
  tdx: join(directory, 'tdx-root.pem'),
  sev_snp_genoa: join(directory, 'sev-snp-genoa-root.pem'),
});

export interface CollateralUrls {
  readonly pccs: string;
  readonly amd_kds: string;
}

/** Upstream's programs take collateral only from a service. */
export async function serveVendors(now: number): Promise<CollateralUrls> {
  const answers = vendorAnswers(seed, { now });
  const pathOf = (url: string): string => new URL(url, 'http://localhost').pathname;
  const server = createServer(({ url = '' }, response) => {
    const answer = answers.find((one) => pathOf(one.url) === pathOf(url));
    response.writeHead(answer?.status ?? 404, answer?.headers).end(answer?.body);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  cleanups.push(() => server.close().closeAllConnections());
  const pccs = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { pccs, amd_kds: `${pccs}/vcek/v1` };
}
