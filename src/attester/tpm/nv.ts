import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { deviceFailed } from '../device-failure.ts';
import type { TpmClient } from './client.ts';
import { TPM_RH } from './constants.ts';
import { tpmSized, tpmU16 } from './marshal.ts';

/** Bytes per read or write that every TPM allows. */
const CHUNK = 1024;
/** Certificates and key templates have less than 2 KiB. */
const MAX_NV_BYTES = 8192;
const MAX_POLICY = 64;
/** An algorithm id and a SHA-512 digest. */
const MAX_NAME = 66;

/**
 * Reads a whole NV index in chunks of at most 1024 bytes. The read is authorised by the owner's empty password or, if
 * the owner may not read it, by that of the index itself (notes/attestation.md section 1.7).
 * @throws EvidenceSourceError DEVICE_ABSENT when it cannot be read, with the TPM's response code in the cause
 */
export async function readNv(tpm: TpmClient, index: number): Promise<Uint8Array> {
  try {
    const size = await nvSize(tpm, index);
    try {
      return await readAs(tpm, TPM_RH.owner, index, size);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      return await readAs(tpm, index, index, size);
    }
  } catch (cause) {
    if (!isRefusal(cause)) throw cause;
    throw new EvidenceSourceError('DEVICE_ABSENT', `the TPM's NV index 0x${index.toString(16)} cannot be read`, {
      cause,
    });
  }
}

/** Reads a whole index with its own authorization. @param session a TPMS_AUTH_COMMAND */
export async function readNvWith(tpm: TpmClient, index: number, session: Uint8Array): Promise<Uint8Array> {
  return readAs(tpm, index, index, await nvSize(tpm, index), session);
}

/** Writes at the start of an index with its own authorization. @param session a TPMS_AUTH_COMMAND */
export async function writeNvWith(tpm: TpmClient, index: number, session: Uint8Array, data: Uint8Array): Promise<void> {
  for (let offset = 0; offset < data.length; offset += CHUNK) {
    const parameters = [tpmSized(data.subarray(offset, offset + CHUNK)), tpmU16(offset)];
    await tpm.run({ name: 'nvWrite', handles: [index, index], authorized: session, parameters }, () => null);
  }
}

/** The name of an index covers its attributes, so the first write changes it. */
export function nvName(tpm: TpmClient, index: number): Promise<Uint8Array> {
  return tpm.run({ name: 'nvReadPublic', handles: [index], authorized: false, parameters: [] }, (reader) => {
    reader.take(reader.u16());
    return reader.sized(MAX_NAME, 'NV name');
  });
}

/** True when the TPM refused the command. Time-outs and busy devices say nothing about the index. */
function isRefusal(error: unknown): boolean {
  return error instanceof EvidenceSourceError && error.code === 'DEVICE_FAILED';
}

function nvSize(tpm: TpmClient, index: number): Promise<number> {
  return tpm.run({ name: 'nvReadPublic', handles: [index], authorized: false, parameters: [] }, (reader) => {
    reader.u16();
    // TPMS_NV_PUBLIC: index, name algorithm, attributes, policy, size.
    reader.u32();
    reader.u16();
    reader.u32();
    reader.sized(MAX_POLICY, 'NV policy');
    const size = reader.u16();
    if (size > MAX_NV_BYTES)
      throw deviceFailed(`NV index 0x${index.toString(16)} has ${size} bytes, at most ${MAX_NV_BYTES}`);
    return size;
  });
}

async function readAs(
  tpm: TpmClient,
  authority: number,
  index: number,
  size: number,
  authorized: true | Uint8Array = true,
): Promise<Uint8Array> {
  const bytes = new Uint8Array(size);
  for (let offset = 0; offset < size; offset += CHUNK) {
    const length = Math.min(CHUNK, size - offset);
    const chunk = await tpm.run(
      { name: 'nvRead', handles: [authority, index], authorized, parameters: [tpmU16(length), tpmU16(offset)] },
      (reader) => reader.sized(length, 'NV data'),
    );
    if (chunk.length !== length)
      throw deviceFailed(`the TPM gave ${chunk.length} of ${length} bytes of NV index 0x${index.toString(16)}`);
    bytes.set(chunk, offset);
  }
  return bytes;
}
