import { describe, expect, it } from 'vitest';
import { createFixtureEvidence } from '../../../../src/simulator/fixture-platform.ts';
import { captureJson } from '../../../support/conformance.ts';
import { clock, SEED } from '../../../support/development-kms.ts';
import { getKey, reconfigured, verifyingKms } from '../../../support/images/verifying-kms.ts';
import { unhex } from '../../../support/vectors.ts';

// Recorded machines, signed anew by the development vendors, ask a KMS that has no list of images for a key.

describe.each(['tdx-lite-attestation.json', 'sev-snp-attestation.json'])('%s', (file) => {
  const { attestation } = captureJson<{ attestation: string }>(`images/${file}`);
  const guest = createFixtureEvidence({ attestation: unhex(attestation), patchReportData: true, seed: SEED, clock });

  it('gets a key from a KMS without a list of images', async () => {
    // The recording is of a running machine, and no proof of its application exists.
    const kms = await verifyingKms({}, { insecure_keys_without_proof: true });
    expect(await getKey(kms, guest)).toHaveProperty('key');
  });

  it('gets none with the name of another image', async () => {
    const other = (config: string): string =>
      config.replace(
        /("os_image_hash":")(..)/,
        (_, name: string, byte: string) => name + (byte === '00' ? '01' : '00'),
      );
    expect(await getKey(await verifyingKms(), reconfigured(guest, other))).toMatchObject({ code: 'UNAUTHORIZED' });
  });
});
