import { createHmac } from 'node:crypto';
import { hkdfSha256 } from '../../lib/crypto/hkdf.ts';
import { recoverSecp256k1 } from '../../lib/crypto/secp256k1.ts';
import { K256Key, messageDigest, signMessage, timestamped } from '../../lib/crypto/sign-message.ts';
import { hex, parseHex } from '../../lib/encoding/hex.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { uint64 } from '../../lib/encoding/bytes.ts';

/** Where an audit log stood at a time. Byte fields are lower-case hex. */
export interface LogPosition {
  /** Names the log, 16 random bytes. */
  readonly log: string;
  /** Records so far. */
  readonly count: number;
  /** Hash of the last of them, 32 bytes. */
  readonly head: string;
  /** Unix seconds. */
  readonly time: number;
}

/** A position signed by a KMS. Whoever has it can tell whether the log was cut or rewritten since. */
export interface LogCheckpoint extends LogPosition {
  /** secp256k1, 65 bytes. */
  readonly signature: string;
  /** Key that made it, 33 bytes. */
  readonly publicKey: string;
  /** The root's signature over that key, 65 bytes. */
  readonly keySignature: string;
}

const KEY_PREFIX = 'dstack-audit-key';
const POSITION_PREFIX = 'dstack-audit-checkpoint';
const NO_APP = new Uint8Array(0);

/** The keys of the audit log, derived from the root, so that every replica has the same. */
export class AuditKeys {
  readonly #checkpoints: K256Key;
  readonly #names: Uint8Array;
  readonly #keySignature: string;

  constructor(root: K256Key) {
    this.#checkpoints = new K256Key(hkdfSha256(root.scalar, [Buffer.from(POSITION_PREFIX)]));
    this.#names = hkdfSha256(root.scalar, [Buffer.from('dstack-audit-key-names')]);
    this.#keySignature = hex(signMessage(root, KEY_PREFIX, NO_APP, this.#checkpoints.publicKey));
  }

  sign({ log, count, head, time }: LogPosition): LogCheckpoint {
    const position = timestamped(time, countAndHead(count, head));
    const signature = signMessage(this.#checkpoints, POSITION_PREFIX, bytesOf(log), position);
    const publicKey = hex(this.#checkpoints.publicKey);
    return { log, count, head, time, signature: hex(signature), publicKey, keySignature: this.#keySignature };
  }

  /** Stands for the name of an application's key: the same for the same name, and no help in guessing it. */
  nameTag(appId: string, name: string): string {
    return createHmac('sha256', this.#names).update(`${appId}:${name}`).digest('hex');
  }
}

/** True when the KMS of `root` (33 bytes, lower-case hex) signed the checkpoint. */
export function isSignedBy(root: string, checkpoint: LogCheckpoint): boolean {
  const { log, count, head, time, signature, publicKey, keySignature } = checkpoint;
  try {
    const position = messageDigest(POSITION_PREFIX, bytesOf(log), timestamped(time, countAndHead(count, head)));
    return (
      hex(recoverSecp256k1(bytesOf(keySignature), messageDigest(KEY_PREFIX, NO_APP, bytesOf(publicKey)))) === root &&
      hex(recoverSecp256k1(bytesOf(signature), position)) === publicKey
    );
  } catch (error) {
    if (error instanceof DstackError) return false;
    throw error;
  }
}

/** The root that the checkpoint claims as its signer, hex; "" for a malformed signature. */
export function rootOf({ publicKey, keySignature }: LogCheckpoint): string {
  const digest = messageDigest(KEY_PREFIX, NO_APP, bytesOf(publicKey));
  return orNull(DstackError, () => hex(recoverSecp256k1(bytesOf(keySignature), digest))) ?? '';
}

function countAndHead(count: number, head: string): Uint8Array {
  return Buffer.concat([uint64(count), bytesOf(head)]);
}

function bytesOf(text: string): Uint8Array {
  return parseHex(text) ?? new Uint8Array(0);
}
