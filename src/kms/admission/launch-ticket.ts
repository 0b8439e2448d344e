import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { saysInvalidTicket } from '../../client/upstream-sentences.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';

/** Bytes. Policies list hashes for everybody to see, so a short ticket could be guessed. */
const SHORTEST = 32;
const LONGEST = 1024;

/** Put before the ticket: that of an application lets nobody have root keys. */
const PREFIX = { app: 'dstack-launch-ticket/v1:', kms: 'dstack-kms-launch-ticket/v1:' } as const;

/**
 * `info` with the hash under which policies list the ticket of the caller (notes/epochs.md section 10). The ticket itself is
 * as good as a password, and no policy service sees it.
 * @param ticket "" for none
 * @throws ServiceError INVALID_ARGUMENT
 */
export function withLaunchTicket(info: BootInfo, ticket: string, as: keyof typeof PREFIX): BootInfo {
  if (ticket === '') return info;
  const length = Buffer.byteLength(ticket);
  if (length < SHORTEST || length > LONGEST || ticket.trim() !== ticket)
    throw invalidArgument(`launch_ticket must be ${SHORTEST} to ${LONGEST} bytes without white space at its ends`);
  return { ...info, launchTicketHash: hex(sha256(Buffer.from(PREFIX[as] + ticket))) };
}

/** Where a machine has its ticket from. */
const GIVEN_BY = {
  app: 'launch_ticket of the system configuration',
  kms: 'launch_ticket of Onboard, or core.join_ticket_file,',
} as const;

/** Adds to a refusal for want of a ticket that the machine has none at all: then nobody gave it one. */
export function explainMissingTicket(
  error: unknown,
  { launchTicketHash }: BootInfo,
  as: keyof typeof GIVEN_BY,
): unknown {
  const isAboutTicket = error instanceof PolicyError && saysInvalidTicket(error.message);
  if (!isAboutTicket || launchTicketHash !== undefined) return error;
  return new PolicyError(error.code, `${error.message}: no launch ticket was presented; ${GIVEN_BY[as]} has it`);
}
