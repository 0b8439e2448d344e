import { createReadStream } from 'node:fs';
import { EnclaveImageReader, type EnclaveRegisters } from '../../attestation/launch/enclave-image.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandResult } from '../command-result.ts';

/** `dstack get-keys --show-mrs`: what to register for the image of a Nitro Enclave (notes/image-measurement.md section 6). */
export async function measureEnclave(path: string): Promise<CommandResult> {
  const [pcr0, pcr1, pcr2] = await registersOf(path);
  const imageHash = hex(sha256(Buffer.concat([pcr0, pcr1, pcr2])));
  const json = {
    pcr0: hex(pcr0),
    pcr1: hex(pcr1),
    pcr2: hex(pcr2),
    // An enclave is measured as a whole, so one value stands for all of them.
    os_image_hash: imageHash,
    compose_hash: imageHash,
    mr_system: imageHash,
    mr_aggregated: imageHash,
  };
  return { text: [], json };
}

async function registersOf(path: string): Promise<EnclaveRegisters> {
  const image = new EnclaveImageReader();
  try {
    for await (const chunk of createReadStream(path, { highWaterMark: 2 ** 20 })) image.read(chunk as Buffer);
    return image.end();
  } catch (cause) {
    if (cause instanceof AppraisalError) throw new CommandError('REFUSED', cause.message);
    throw new CommandError('USAGE', `cannot read ${path}`, { cause });
  }
}
