import { uint32 } from '../../lib/encoding/bytes.ts';
import { TPM_ALG, TPM_CC, TPM_RS_PW, TPM_ST, type TpmCommandName } from './constants.ts';

/** A command before it is marshalled. */
export interface TpmCommand {
  readonly name: TpmCommandName;
  readonly handles: readonly number[];
  /** False for no session, true for one with an empty password, or the TPMS_AUTH_COMMAND of one session. */
  readonly authorized: boolean | Uint8Array;
  readonly parameters: readonly Uint8Array[];
}

const HEADER_BYTES = 10;

export function tpmU16(value: number): Buffer {
  const bytes = Buffer.alloc(2);
  bytes.writeUInt16BE(value);
  return bytes;
}

/** A TPM2B: length u16, then the bytes. */
export function tpmSized(bytes: Uint8Array): Buffer {
  return Buffer.concat([tpmU16(bytes.length), bytes]);
}

/** The TPMS_AUTH_COMMAND of a password: TPM_RS_PW, no nonce, no attributes. */
export function passwordSession(password: Uint8Array): Buffer {
  return Buffer.concat([uint32(TPM_RS_PW), tpmU16(0), Buffer.of(0), tpmSized(password)]);
}

const EMPTY_PASSWORD = passwordSession(new Uint8Array());

/** The bytes of a command, big-endian (TPM 2.0 Library Part 1, section 18; notes/attestation.md section 1.7). */
export function encodeTpmCommand({ name, handles, authorized, parameters }: TpmCommand): Buffer {
  const session = authorized === true ? EMPTY_PASSWORD : authorized;
  const body = [...handles.map(uint32), ...(session ? [uint32(session.length), session] : []), ...parameters];
  const size = body.reduce((sum, part) => sum + part.length, HEADER_BYTES);
  return Buffer.concat([
    tpmU16(authorized ? TPM_ST.sessions : TPM_ST.noSessions),
    uint32(size),
    uint32(TPM_CC[name]),
    ...body,
  ]);
}

/** TPML_PCR_SELECTION of one bank, SHA-256: a bitmap of three octets, PCR 0 to 23. */
export function sha256Selection(indices: readonly number[]): Buffer {
  const bitmap = Buffer.alloc(3);
  for (const index of indices) bitmap.writeUInt8(bitmap.readUInt8(index >> 3) | (1 << (index & 7)), index >> 3);
  return Buffer.concat([uint32(1), tpmU16(TPM_ALG.sha256), Buffer.of(bitmap.length), bitmap]);
}
