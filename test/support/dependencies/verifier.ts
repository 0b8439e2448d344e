// `dstack verifier` as a process of a site, with both of its caches on a disk that can fail.
import { expect } from 'vitest';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { DSTACK } from '../kms-process.ts';
import { attestationOf, machineOn } from '../verifier/machines.ts';
import type { Disk } from './disk.ts';
import { origin } from './origin.ts';
import { environment, inTurn, NOWHERE, ServiceLog } from './service-process.ts';
import type { Site } from './site.ts';
import { eventually } from './waiting.ts';
import { OTHER_DEMANDS } from '../verifier/one-check.ts';

/** Resolves when it answers `/health`. @returns asks it about a TDX machine on both routes, and gives the responses */
export async function startVerifier(site: Site, disk: Disk, pccs: string): Promise<() => Promise<unknown[]>> {
  const port = 14_000 + site.number;
  const attestation = {
    collateral_cache_dir: disk.path('collateral'),
    urls: { pccs, amd_kds: NOWHERE },
    insecure_allow_external_trust_anchors: true,
    root_ca: { tdx: (await origin()).path(DEVELOPMENT_ROOT_FILES.tdx) },
  };
  const config = { port, image_cache_dir: disk.path('images'), image_download_url: '', attestation };
  const command = [...DSTACK, 'verifier', '--config', site.write('verifier.json', JSON.stringify(config))];
  const env = await environment();
  await inTurn(async () => {
    site.logs.push(ServiceLog.of(await disk.run(command, env)));
    await eventually(async () => expect((await fetch(`http://127.0.0.1:${port}/health`)).status).toBe(200));
  });
  const { machine, osImageHash } = machineOn('tdx');
  const evidence = await attestationOf(machine);
  const post = async (path: string, message: object): Promise<unknown> => {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(message) };
    return (await fetch(`http://127.0.0.1:${port}${path}`, request)).json();
  };
  return async () => [
    await post('/verify', { attestation: evidence }),
    await post('/prpc/Verify?json', { evidence, os_image_hash: osImageHash, accept: OTHER_DEMANDS }),
  ];
}
