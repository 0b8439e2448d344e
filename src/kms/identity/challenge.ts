import { createHmac, timingSafeEqual } from 'node:crypto';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { uint64 } from '../../lib/encoding/bytes.ts';

const TIME_BYTES = 8;
const CHALLENGE_BYTES = TIME_BYTES + 32;
/** Seconds in either direction: for a busy quote device, and for the clocks of other replicas. */
const WINDOW = 120;

/** The time and its MAC: unpredictable, and any replica can check it without shared state. */
export function createChallenge(key: Uint8Array, now: number): Uint8Array {
  return authenticated(key, uint64(Math.floor(now)));
}

/**
 * @returns when it was created, unix seconds
 * @throws ServiceError UNAUTHORIZED
 */
export function checkChallenge(key: Uint8Array, challenge: Uint8Array, now: number): number {
  const time = Buffer.from(challenge.subarray(0, TIME_BYTES));
  if (challenge.length !== CHALLENGE_BYTES || !timingSafeEqual(challenge, authenticated(key, time)))
    throw refusal('is not from GetIdentityBundle under the current root');
  const created = Number(time.readBigUInt64BE());
  if (now - created > WINDOW) throw refusal(`has expired: it is more than ${WINDOW} seconds old`);
  if (created - now > WINDOW) throw refusal('is from the future: the clocks of the KMS replicas differ');
  return created;
}

function authenticated(key: Uint8Array, time: Uint8Array): Uint8Array {
  return Buffer.concat([time, createHmac('sha256', key).update(time).digest()]);
}

function refusal(why: string): ServiceError {
  return new ServiceError('UNAUTHORIZED', `the challenge ${why}`);
}
