import type { TdxLaunch } from '../../../src/attestation/appraisal/known-images.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { MACHINE_KINDS } from '../../../src/cli/dev/platforms.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { clock, IMAGE, machineOf, SEED, testApp } from '../development-kms.ts';

/** Evidence of a TDX machine, an expect file that lists it after other values, and what verification needs. */
export async function publishedApplication(provider: 'kms' | 'tpm' = 'kms') {
  const app = testApp('published');
  const keyProvider = { name: provider, id: 'c5'.repeat(91) };
  const machine = machineOf(app, {
    app: { ...app, instanceId: Buffer.alloc(20), keyProvider, appEpoch: 7, storageFs: 'ext4' },
  });
  return {
    evidence: encodeAttestation(await machine.attest(new Uint8Array(64))),
    published: {
      version: 1,
      appId: hex(app.appId),
      composeHashes: ['11'.repeat(32), hex(app.composeHash)],
      osImages: ['22'.repeat(32), hex(IMAGE)],
      kmsRoots: ['33'.repeat(91), keyProvider.id],
    },
    measurements: { [hex(IMAGE)]: MACHINE_KINDS.tdx.image(IMAGE).launches as unknown as readonly TdxLaunch[] },
    collateral: recordingJson(vendorAnswers(SEED, { now: clock() })),
    tdxRoot: createDevelopmentTdxPki(SEED).root,
  };
}
