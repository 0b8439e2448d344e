import { hex } from '../../lib/encoding/hex.ts';
import type { AuditCheckpoint, Fields } from '../../client/messages.ts';
import type { LogCheckpoint } from './log-checkpoint.ts';

/** Checkpoints of other logs that one KMS shows. */
export const MAX_PEER_CHECKPOINTS = 64;

/** Reads an AuditCheckpoint as GetMeta writes it in JSON. @throws the error of `fields` */
export function readCheckpoint(fields: Fields<AuditCheckpoint>): LogCheckpoint {
  return {
    log: hex(fields.hex('log', 16)),
    count: fields.integer('count', Number.MAX_SAFE_INTEGER),
    head: hex(fields.hex('head', 32)),
    time: fields.integer('timestamp', Number.MAX_SAFE_INTEGER),
    signature: hex(fields.hex('signature', 65)),
    publicKey: hex(fields.hex('public_key', 33)),
    keySignature: hex(fields.hex('key_signature', 65)),
  };
}

/** The reverse of `readCheckpoint`. */
export function checkpointJson({ time, publicKey, keySignature, ...same }: LogCheckpoint): object {
  return { ...same, timestamp: time, public_key: publicKey, key_signature: keySignature };
}
