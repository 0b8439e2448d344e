import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { expect, it } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { CHALLENGE, COMPOSE_HASH, writeMachineWithGpus } from '../../support/attestation/gpu-machine.ts';
import { startService } from '../../support/bin/service.ts';
import { createWorkspace, IMAGE } from '../../support/development-kms.ts';
import { attestationOf, machineOn } from '../../support/verifier/machines.ts';

it('`dstack verifier --dev` trusts the development system on loopback, and stops at SIGTERM', async () => {
  const { directory } = createWorkspace();
  const at = (name: string): string => join(directory, name);
  await writeMachineWithGpus(directory);
  const verification = {
    roots: ['tdx-root.pem', 'device.der', 'reference.der'].map(at),
    collateral: at('both.json'),
    knownMeasurements: at('images.json'),
    gcpPcr0: [hex(developmentGcpPcr0())],
  };
  const unused = { agentSocket: '', kmsUrl: '', kmsRoot: '', policyFile: '', osImage: '', gpus: 2 };
  writeFileSync(at('system.json'), JSON.stringify({ directory, verification, ...unused }));
  const env = { DSTACK_DEV_DIR: directory, DSTACK_VERIFIER_PORT: '8080', DSTACK_VERIFIER_IMAGE_CACHE_DIR: at('cache') };
  const service = startService(['verifier', '--dev', '--port', '0'], { cwd: directory, env });
  const { host, port } = (await service.logged('serving the Verifier'))['address'] as { host: string; port: number };
  expect(host).toBe('127.0.0.1');
  expect(port).not.toBe(8080);
  const verify = async (more: object): Promise<unknown> => {
    const request = {
      evidence_text: readFileSync(at('answer.json'), 'utf8'),
      challenge: hex(CHALLENGE),
      compose_hash: COMPOSE_HASH,
      os_image_hash: hex(IMAGE),
      gpus: 2,
    };
    const body = JSON.stringify({ ...request, ...more });
    return (await fetch(`http://${host}:${port}/prpc/Verify`, { method: 'POST', body })).json();
  };
  expect(await verify({ accept: ['simulated'] })).toMatchObject({ accepted: true, simulated: true });
  expect(await verify({})).toMatchObject({ accepted: false, simulated: true });
  expect(await service.logged('evidence not accepted')).toMatchObject({ outcome: 'refused' });
  service.child.kill('SIGTERM');
  expect(await service.ended).toBe(0);
});

it("`dstack-verifier --verify` answers one request as upstream's program does", async () => {
  const { directory, core } = createWorkspace();
  const at = (name: string): string => join(directory, name);
  writeFileSync(at('dstack-verifier.toml'), stringify({ image_download_url: '', attestation: core['attestation'] }));
  const entry = join(import.meta.dirname, '../../../dist/src/bin/dstack-verifier.js');
  for (const [request, status] of [
    [{ attestation: await attestationOf(machineOn('tdx').machine) }, 0],
    [{}, 1],
  ] as const) {
    writeFileSync(at('request.json'), JSON.stringify(request));
    expect(await startService(['--verify', 'request.json'], { entry, cwd: directory }).ended).toBe(status);
    expect(JSON.parse(readFileSync(at('request.json.verification.json'), 'utf8'))).toMatchObject({
      is_valid: status === 0,
    });
  }
});
