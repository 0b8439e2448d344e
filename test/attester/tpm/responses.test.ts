import { expect, test } from 'vitest';
import { TpmReader } from '../../../src/attestation/tpm/reader.ts';
import type { TpmClient } from '../../../src/attester/tpm/client.ts';
import { tpmSized, tpmU16 } from '../../../src/attester/tpm/marshal.ts';
import { readNv } from '../../../src/attester/tpm/nv.ts';
import { withSaltedSession } from '../../../src/attester/tpm/salted-session.ts';
import { refusedWith } from '../../support/refused-with.ts';

/** A TPM that answers each named command with these parameters. */
const answering = (parameters: Readonly<Record<string, Uint8Array[]>>): TpmClient => ({
  run: async ({ name }, read) =>
    read(new TpmReader(Buffer.concat(parameters[name] ?? []), 'TPM_ATTEST_MALFORMED', 'TPM response')),
  load: async () => 1,
  send: async () => undefined,
});

test.each([
  [65_535, 'has 65535 bytes, at most'],
  [4, 'gave 3 of 4 bytes'],
])('an NV index that claims %i bytes and has three is not read', async (size, text) => {
  const tpm = answering({ nvReadPublic: [Buffer.alloc(14), tpmU16(size)], nvRead: [tpmSized(Buffer.alloc(3))] });
  await expect(readNv(tpm, 1)).rejects.toThrow(refusedWith('DEVICE_ABSENT', text));
});

test('no session begins with an endorsement key that has no modulus', async () => {
  const session = withSaltedSession(answering({ readPublic: [Buffer.alloc(64)] }), () => expect.unreachable());
  await expect(session).rejects.toThrow(refusedWith('DEVICE_FAILED', 'not a usable RSA key'));
});
