// Takes the measurement and the device of a machine from its signed evidence, and never from what it merely shows.
import { setTimeout as delay } from 'node:timers/promises';
import { sha256 } from '../../../../lib/crypto/sha256.ts';
import { hex } from '../../../../lib/encoding/hex.ts';
import { CommandError } from '../../../../lib/errors/command-error.ts';
import { callUrl } from '../../../call-url.ts';
import { trustOfFleet } from '../../../shared/evidence/trust.ts';
import { verifyGcpMachine } from '../../../shared/evidence/verify-machine.ts';
import { GCP_PORTS } from '../../../shared/fleet-file/cloud-file.ts';
import type { FleetFile } from '../../../shared/fleet-file/entries.ts';
import { hostOf } from '../../../shared/fleet-file/fleet-schema.ts';
import { type Machine, readAppComposeOf } from '../../folder/machines.ts';

const PAUSE_MS = 3_000;

/** @throws CommandError REFUSED unless the evidence is of this machine's files, its OS image and the fleet's project */
export function identityIn(fleet: FleetFile, machine: Machine, evidence: Uint8Array) {
  return verifyGcpMachine(trustOfFleet(fleet), evidence, {
    composeHash: hex(sha256(readAppComposeOf(machine))),
    osImageHash: String(machine.osImage),
    project: String(fleet.gcp?.number),
  });
}

/** Asks the machine's guest agent until it has booted. Returns its answer to Info, or why there is none. */
export async function evidenceOf(
  { url }: Pick<Machine, 'url'>,
  patienceMs: number,
): Promise<Uint8Array | CommandError> {
  const info = new URL(`http://${hostOf(url)}:${GCP_PORTS.agent}/prpc/Info?json`);
  for (const until = performance.now() + patienceMs; ; await delay(PAUSE_MS)) {
    try {
      const { status, body } = await callUrl(info, { timeoutMs: 10_000, maxAnswer: 2 ** 22 });
      // Just after a boot, upstream's agent has no certificate yet, and so no evidence.
      if (status === 200 && !/"app_cert":\s*""/.test(Buffer.from(body).toString())) return body;
      throw new CommandError('UNAVAILABLE', `${info.origin} has no evidence yet (HTTP status ${status})`);
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (performance.now() >= until) return error;
    }
  }
}
