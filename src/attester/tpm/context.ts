import { uint32 } from '../../lib/encoding/bytes.ts';
import type { TpmClient } from './client.ts';
import { TPM_RH } from './constants.ts';
import { type TpmCommand, tpmSized, tpmU16 } from './marshal.ts';

/** TPM2B_SENSITIVE_CREATE with an empty password and no data. */
const NO_SECRETS = tpmSized(Buffer.alloc(4));

/**
 * Loads the primary key of a template (TPMT_PUBLIC) in the endorsement hierarchy.
 * @returns its handle, which the caller has to flush
 */
export function createEndorsementPrimary(tpm: TpmClient, template: Uint8Array): Promise<number> {
  const parameters = [NO_SECRETS, tpmSized(template), tpmU16(0), uint32(0)];
  return tpm.load({ name: 'createPrimary', handles: [TPM_RH.endorsement], authorized: true, parameters });
}

/**
 * Unloads a key or session. The handle is a parameter of this command, not in the handle area (TPM 2.0 Library Part 3,
 * section 28.4); without a session the bytes are the same.
 */
export function flushContext(handle: number): TpmCommand {
  return { name: 'flushContext', handles: [handle], authorized: false, parameters: [] };
}
