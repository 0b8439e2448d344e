import { type KeyObject, sign } from 'node:crypto';
import type { TpmQuote } from '../../attestation/evidence/attestation.ts';
import { sha256Selection, tpmSized, tpmU16 } from '../../attester/tpm/marshal.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { uint32, uint64 } from '../../lib/encoding/bytes.ts';
import type { DevelopmentTpmPki } from './tpm-pki.ts';

/** Content of a vTPM quote (notes/attestation.md section 8). */
export interface TpmState extends Pick<TpmQuote, 'pcrValues' | 'eventLog'> {
  /** 32 bytes. */
  readonly qualifyingData: Uint8Array;
  /** Milliseconds since power-on. */
  readonly upMs: number;
}

const TPM_GENERATED_VALUE = 0xff544347;
const TPM_ST_ATTEST_QUOTE = 0x8018;
const TPM_ALG = { sha256: 0x000b, rsassa: 0x0014, ecdsa: 0x0018 } as const;
/** One reset, no restart, and the clock has never gone back. */
const RESETS = Buffer.from('000000010000000001', 'hex');
/** Firmware version of Microsoft's TPM simulator, from which Google's vTPM descends. */
const FIRMWARE_VERSION = Buffer.from('2016051100162800', 'hex');
/**
 * The authorisation area of the command's response, which agents in use leave in place after the signature (trap T15).
 */
const RESPONSE_AUTHORISATION = Buffer.from('0000010000', 'hex');

/** Signs a quote with the key of a PKI. The PCRs are of the SHA-256 bank, ascending, each below 24. */
export function signTpmQuote({ akKey, akCert }: DevelopmentTpmPki, state: TpmState): TpmQuote {
  const { pcrValues, eventLog } = state;
  const message = tpmAttest(akKey.spki, state);
  return { message, signature: tpmSignature(akKey.privateKey, message), pcrValues, akCert, platform: 'gcp', eventLog };
}

/** TPMS_ATTEST of a quote (TPM 2.0 Library Part 2, section 10.12.12). */
function tpmAttest(spki: Uint8Array, { qualifyingData, upMs, pcrValues }: TpmState): Uint8Array {
  // Name of the key's public area: a hash algorithm, then the hash, 34 bytes.
  const signer = Buffer.concat([tpmU16(TPM_ALG.sha256), sha256(spki)]);
  const head = [uint32(TPM_GENERATED_VALUE), tpmU16(TPM_ST_ATTEST_QUOTE), tpmSized(signer), tpmSized(qualifyingData)];
  const selection = sha256Selection(pcrValues.map(({ index }) => index));
  const digest = sha256(...pcrValues.map(({ value }) => value));
  return new Uint8Array(Buffer.concat([...head, uint64(upMs), RESETS, FIRMWARE_VERSION, selection, tpmSized(digest)]));
}

/**
 * TPMT_SIGNATURE (TPM 2.0 Library Part 2, section 11.3.4), followed by the five bytes of the response's authorisation
 * area.
 * @param key P-256 (ECDSA) or RSA (RSASSA-PKCS1-v1_5), private
 */
function tpmSignature(key: KeyObject, message: Uint8Array): Uint8Array {
  const signature = sign('sha256', message, { key, dsaEncoding: 'ieee-p1363' });
  const [scheme, parts] =
    key.asymmetricKeyType === 'rsa'
      ? [TPM_ALG.rsassa, [signature]]
      : [TPM_ALG.ecdsa, [signature.subarray(0, 32), signature.subarray(32)]];
  const head = [tpmU16(scheme), tpmU16(TPM_ALG.sha256)];
  return new Uint8Array(Buffer.concat([...head, ...parts.map((part) => tpmSized(part)), RESPONSE_AUTHORISATION]));
}
