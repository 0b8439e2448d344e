// The platform `agent`: this agent runs in a container, and the agent of the OS image has the devices.
import { setTimeout as delay } from 'node:timers/promises';
import { teeVariantOf } from '../../attestation/evidence/attestation.ts';
import { noGpus } from '../../attester/gpu/no-gpus.ts';
import { createKeyDeriver } from '../../guest-agent/derive-key.ts';
import { ownAppInfo } from '../../guest-agent/own-app-info.ts';
import { type KeyAttempts, untilKeysCome } from '../../guest-agent/provisioning/until-keys-come.ts';
import { createAgentEvidence } from '../../kms/self/agent-evidence.ts';
import { createAgentCall } from '../../kms/self/agent-http.ts';
import { deriveProofKey } from '../../lib/crypto/key-proof.ts';
import { REPORT_DATA_LENGTH } from '../../lib/crypto/report-data.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { isAlive } from '../../lib/files/live-socket.ts';
import type { AgentPlatform, PlatformInputs } from './platform.ts';

/**
 * Attempts that may find nobody on the socket. A container keeps the file that was mounted at its start, so only the next
 * start sees a socket that was made later.
 */
const ATTEMPTS_WITHOUT_SOCKET = 5;

/** Milliseconds between two such attempts while the agent serves. */
const CHECK_MS = 2_000;

const COMPARED_NAME = 'dstack/agent-container';

const NO_EVENTS = "EmitEvent is not available in the agent's container; use the report data of Attest";

/**
 * The mounted files must agree with the other agent. Apart from that check, only `Attest` is passed on to it.
 * @throws EvidenceSourceError; ConfigError CONFIG_INVALID for a compose file that is not the measured one
 */
export async function platformBesideAgent({ core, compose }: PlatformInputs): Promise<AgentPlatform> {
  const call = createAgentCall(`unix:${core.agentSocket}`);
  let ofImage = createAgentEvidence(call);
  const attestation = await ofImage.attest(new Uint8Array(REPORT_DATA_LENGTH));
  const measured = ownAppInfo(attestation).composeHash;
  if (!equalBytes(measured, compose.hash))
    throw new ConfigError(
      'CONFIG_INVALID',
      `${core.composeFile} is not the compose file this machine was measured with: its SHA-256 is ${hex(compose.hash)}, not ${hex(measured)}`,
    );
  return {
    evidence: {
      variant: teeVariantOf(attestation.platform),
      development: false,
      attest: (reportData, options) => ofImage.attest(reportData, options),
      nsmDocument: null,
      emitEvent: () => Promise.reject(new ServiceError('UNSUPPORTED_PLATFORM', NO_EVENTS)),
    },
    gpus: noGpus("the agent's container sees no GPUs"),
    simulatorForm: false,
    measuresProvisioning: false,
    banner: [],
    collateral: null,
    async checkKeys(keys) {
      // An agent that knows the declared names gives no other key, not even the proof key.
      ofImage = createAgentEvidence(call, deriveProofKey(keys.k256Key));
      const path = keys.declaredKeys?.[0] ?? COMPARED_NAME;
      const { key } = await call('GetKey', { path });
      if (key === hex(createKeyDeriver(keys).getKey({ path, purpose: '', algorithm: '' }).key)) return;
      throw new ConfigError(
        'CONFIG_INVALID',
        `${core.keysFile} has other keys than the agent at ${core.agentSocket}: mount the folder in which the boot flow of this machine wrote them`,
      );
    },
  };
}

/**
 * Waits for the other agent, as for a KMS that is away.
 * @throws as `untilKeysCome`; ConfigError CONFIG_UNREADABLE if nobody listens on the socket for some seconds
 */
export function untilAgentAnswers(inputs: PlatformInputs, attempts: KeyAttempts): Promise<AgentPlatform> {
  let left = ATTEMPTS_WITHOUT_SOCKET;
  const giveUp = (cause: unknown): never => {
    if (!(cause instanceof EvidenceSourceError && cause.code === 'DEVICE_ABSENT') || --left > 0) throw cause;
    throw nobodyListens(inputs.core.agentSocket, cause);
  };
  return untilKeysCome(() => platformBesideAgent(inputs).catch(giveUp), attempts);
}

/** Resolves when aborted. @throws ConfigError CONFIG_UNREADABLE once nobody has listened on the socket for some seconds */
export async function whileAgentListens(socket: string, signal: AbortSignal): Promise<void> {
  for (let failures = 0; await delay(CHECK_MS, true, { signal, ref: false }).catch(() => false);) {
    failures = (await isAlive(socket)) ? 0 : failures + 1;
    if (failures >= ATTEMPTS_WITHOUT_SOCKET) throw nobodyListens(socket);
  }
}

function nobodyListens(socket: string, cause?: unknown): ConfigError {
  const remedy = "mount the socket of the OS image's agent there, and start this container again";
  return new ConfigError('CONFIG_UNREADABLE', `no agent listens on ${socket}: ${remedy}`, { cause });
}
