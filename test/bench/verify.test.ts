import { expect, it } from 'vitest';
import { bench } from '../support/bench.ts';

it('judges both libraries beside their peer, and the commands beside Node', async () => {
  const { stdout, bounds } = await bench('libraries', 'commands', '--scale', '0.01', '--seed', '7');
  const ofLibraries = ['dstack-node/verify', '@dstack/sdk/verify'].flatMap((name) => [
    [`${name}: first : dcap-qvl`, 0.5],
    [`${name}: repeated : dcap-qvl`, 0.1],
    [`${name}: 400 events : a tenth`, 10],
  ]);
  expect(bounds).toEqual({
    ...Object.fromEntries(ofLibraries),
    'dstack verify : node -e 0': 8,
    'dstack verify, 400 events : a tenth': 10,
  });
  expect(stdout.match(/^\S+: (TDX|GCP|Nitro|NitroTPM|SEV-SNP) /gm)).toHaveLength(10);
}, 180_000);

it('calls each service on every platform, and says that it has no peer', async () => {
  const { stdout, bounds } = await bench('agent', 'kms', 'verifier', '--scale', '0.01');
  expect(bounds).toEqual({ 'agent: Sign, 1000 KiB : a tenth': 10, 'Verifier: 400 events : a tenth': 10 });
  for (const row of ['agent: Attest', 'KMS: keys, GCP', 'KMS: keys, Nitro', 'KMS: SignCert', 'Verifier: SEV-SNP'])
    expect(stdout).toMatch(new RegExp(`^${row} +[\\d.]+ +ms; not compared$`, 'm'));
}, 180_000);

it('gives keys to every machine of a storm, and judges their cost and the health of the KMS', async () => {
  const { stdout, bounds } = await bench('--boot-storm', '--clients', '50', '--seconds', '0.1');
  expect(stdout.match(/all 50 got their keys/g)).toHaveLength(2);
  expect(bounds).toEqual({
    'CPU for each machine, 50 : 5': 1.1,
    'ms of /health during a storm of 50, p99': expect.toSatisfy((ms: number) => ms >= 10),
  });
}, 180_000);
