import { describe, expect, test } from 'vitest';
import type { NsmRequest } from '../../src/attestation/evidence/evidence-source.ts';
import { createNsmEvidenceSource, NSM_DEFAULTS } from '../../src/attester/nsm-device.ts';
import { parseNsmDocument } from '../../src/attestation/nitro/document.ts';
import { loadNative } from '../../src/native/loader.ts';
import { mountDevices } from '../support/native/fuse/mounted.ts';

// Sends requests through the kernel to an imitated module, which reads them with another CBOR decoder.

const devices = mountDevices('/dev/nsm, typed requests');

async function attest(request: NsmRequest): Promise<Uint8Array> {
  const device = { native: loadNative(), devicePath: devices.path('dev', 'nsm'), appId: null };
  return (await createNsmEvidenceSource({ ...NSM_DEFAULTS, ...device }).nsmDocument?.(request)) ?? new Uint8Array();
}

describe('the Nitro Secure Module', () => {
  test('signs up to the published limits, which errors name', async () => {
    const [userData, nonce, publicKey] = [
      new Uint8Array(512).fill(1),
      new Uint8Array(512).fill(2),
      new Uint8Array(1024).fill(3),
    ];
    const document = parseNsmDocument(await attest({ userData, nonce, publicKey }));
    expect(document.userData).toEqual(userData);
    for (const [name, limit, request] of [
      ['user_data', 512, { userData: new Uint8Array(513), nonce, publicKey }],
      ['nonce', 512, { userData, nonce: new Uint8Array(513), publicKey }],
      ['public_key', 1024, { userData, nonce, publicKey: new Uint8Array(1025) }],
    ] as const) {
      const error = (await attest(request).catch((reason: unknown) => reason)) as Error;
      expect(error).toMatchObject({ code: 'DEVICE_FAILED' });
      expect(error.message).toContain(name);
      expect(error.message).toContain(String(limit));
    }
  });
});
