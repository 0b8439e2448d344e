import type { PcrValue } from '../../attestation/evidence/attestation.ts';
import { uint32 } from '../../lib/encoding/bytes.ts';
import { deviceFailed } from '../device-failure.ts';
import type { TpmClient } from './client.ts';
import { TPM_ALG } from './constants.ts';
import { sha256Selection, tpmU16 } from './marshal.ts';

const DIGEST_BYTES = 32;

/**
 * Reads values of the SHA-256 bank, 32 bytes each. Takes at most 8 indices, ascending: one command answers no more.
 * @throws EvidenceSourceError also when the TPM has no such bank or lacks one of the PCRs
 */
export function readPcrs(tpm: TpmClient, indices: readonly number[]): Promise<PcrValue[]> {
  const selection = sha256Selection(indices);
  return tpm.run({ name: 'pcrRead', handles: [], authorized: false, parameters: [selection] }, (reader) => {
    // The update counter.
    reader.u32();
    const answered = selection.equals(reader.take(selection.length)) && reader.u32() === indices.length;
    if (!answered) throw deviceFailed(`the TPM does not have PCRs ${indices.join(', ')} in a SHA-256 bank`);
    return indices.map((index) => ({
      index,
      algorithm: 'sha256',
      value: Uint8Array.from(digestOf(reader.sized(DIGEST_BYTES, 'PCR value'), index)),
    }));
  });
}

function digestOf(value: Uint8Array, index: number): Uint8Array {
  if (value.length === DIGEST_BYTES) return value;
  throw deviceFailed(`PCR ${index} has ${value.length} bytes, not ${DIGEST_BYTES}`);
}

/**
 * PCR[index] := H(PCR[index] || digest) in one bank. Sent again only when the TPM reports that it did not
 * carry out the command.
 * @param digest of the bank's hash
 */
export function extendPcr(
  tpm: TpmClient,
  index: number,
  digest: Uint8Array,
  bank: 'sha256' | 'sha384' = 'sha256',
): Promise<null> {
  const length = bank === 'sha256' ? DIGEST_BYTES : 48;
  if (digest.length !== length) throw new TypeError(`digest must be ${length} bytes, not ${digest.length}`);
  return tpm.run(
    { name: 'pcrExtend', handles: [index], authorized: true, parameters: [uint32(1), tpmU16(TPM_ALG[bank]), digest] },
    () => null,
  );
}
