import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { registerRoot } from '../../src/cli/policy/kms-and-roots.ts';
import { documentedFleet } from '../support/documented-fleet.ts';

it('registers only a root that a KMS of the policy has made', async () => {
  const { folder } = await documentedFleet('kms-a');
  const at = (name: string): string => join(folder, name);
  const read = (name: string) => JSON.parse(readFileSync(at(name), 'utf8'));
  const [genuine, listing] = [read('kms-a/bootstrap-info.json'), read('policy.json')];
  const otherKms = { ...listing, kms: { mrAggregated: ['ab'.repeat(32)], allowAnyDevice: true } };
  const config = at('kms-a.toml');
  const register = (root: object, policy: object, options: object) => {
    writeFileSync(at('root.json'), JSON.stringify(root));
    writeFileSync(at('draft.json'), JSON.stringify(policy));
    return registerRoot(at('root.json'), { policy: at('draft.json'), rootEpoch: 0, json: true, ...options });
  };
  const collateral = at('machine/collateral.json');
  for (const [root, policy, options, reason] of [
    [{ ...genuine, k256_pubkey: `02${'11'.repeat(32)}` }, listing, { config }, /was not made for the KMS root keys/],
    [{ ...genuine, attestation: undefined }, listing, { config }, /no readable evidence.*--insecure-unverified/],
    [genuine, otherKms, { config }, /not that of a KMS which the policy lists/],
    [genuine, listing, { collateral }, /give its --config/],
  ] as const) {
    await expect(register(root, policy, options)).rejects.toThrow(reason);
    expect(read('draft.json')).toEqual(policy);
  }

  const rootEpochs = [{ caPubkey: genuine.ca_pubkey, k256Pubkey: genuine.k256_pubkey }];
  const trust = { collateral, root: [at('machine/tdx-root.pem')], knownMeasurements: at('machine/images.json') };
  for (const [policy, options] of [
    [listing, { config }],
    [listing, trust],
    [otherKms, { insecureUnverified: true }],
    [{ ...otherKms, rootEpochs }, {}],
  ] as const) {
    expect(await register(genuine, policy, options)).toMatchObject({ status: 0 });
    expect(read('draft.json')).toMatchObject({ rootEpochs });
  }
}, 60_000);
