import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { RuntimeEvent } from '../evidence/attestation.ts';
import { claims } from '../event-log/boundary.ts';
import { MAX_DEVICES } from './evidence.ts';

/** The event about its GPUs that a machine measured at boot (notes/gpu-evidence.md section 1.4). */
export interface GpuBootEvent {
  /** Number of GPUs, switches not counted. */
  readonly devices: number;
  /** `ppcie` is the protected-PCIe mode of machines with 8 GPUs. */
  readonly ccMode: 'on' | 'ppcie';
  /** Such as developer tools, debug mode, unverified firmware. Empty in production. */
  readonly weaknesses: readonly string[];
  /** SHA-256 of the boot record. */
  readonly recordHash: Uint8Array;
}

const NAME = 'gpu-attestation';
const MAX_PAYLOAD = 1024;

/**
 * The event `gpu-attestation` of a log that was verified. An application can emit one too, but only after
 * `system-ready`, where it does not count.
 * @returns null when the machine attested no GPU
 * @throws VerificationError GPU_EVENT_MALFORMED, GPU_EVENT_UNSUPPORTED
 */
export function gpuBootEvent(events: readonly RuntimeEvent[]): GpuBootEvent | null {
  const [payload, ...others] = claims(events, NAME);
  if (payload === undefined) return null;
  if (others.length > 0) throw malformed(`${NAME}: there are ${others.length + 1} of it`);
  return parseGpuBootEvent(payload);
}

/** @throws VerificationError GPU_EVENT_MALFORMED, GPU_EVENT_UNSUPPORTED */
export function parseGpuBootEvent(payload: Uint8Array): GpuBootEvent {
  const fields = JsonFields.parse(Buffer.from(payload).toString('utf8'), NAME, MAX_PAYLOAD, malformed);
  const version = fields.value('version');
  if (version !== 2 && version !== 3 && version !== 4)
    throw new VerificationError('GPU_EVENT_UNSUPPORTED', `${NAME}: a version that this release does not know`);
  if (fields.string('provider') !== 'nvidia') throw fields.refusal('provider', 'is not nvidia');
  const ccMode = fields.string('cc_mode');
  // Only machines in protected-PCIe mode emit version 4.
  if (ccMode !== (version === 4 ? 'ppcie' : 'on')) throw fields.refusal('cc_mode', 'does not fit the version');
  const devices = fields.integer('devices', MAX_DEVICES);
  if (devices === 0) throw fields.refusal('devices', 'is 0');
  return { devices, ccMode, weaknesses: weaknessesIn(fields), recordHash: fields.hex('evidence_sha256', 32) };
}

/** Anything but the value of production is a weakness. What the event leaves out is in the boot record. */
function weaknessesIn(fields: JsonFields): readonly string[] {
  const {
    devtools,
    dbgstat = DEBUG_OFF,
    secboot = true,
  } = Object.fromEntries(['devtools', 'dbgstat', 'secboot'].map((key) => [key, fields.value(key)]));
  return [...(devtools === false ? [] : ['developer tools are on']), ...weakStates(dbgstat, secboot)];
}

const DEBUG_OFF = 'disabled';

/** @param dbgstat as NVIDIA's claims name it, like `secboot` */
export function weakStates(dbgstat: unknown, secboot: unknown): readonly string[] {
  return [
    ...(dbgstat === DEBUG_OFF ? [] : ['debug mode is not off']),
    ...(secboot === true ? [] : ['its firmware was not verified at its start']),
  ];
}

/** @throws AppraisalError GPU_NOT_PROTECTED */
export function assertProtected(weaknesses: readonly string[]): void {
  if (weaknesses.length > 0)
    throw new AppraisalError('GPU_NOT_PROTECTED', `a GPU does not protect its data: ${weaknesses.join(', ')}`);
}

function malformed(detail: string, options?: { readonly cause?: unknown }): VerificationError {
  return new VerificationError('GPU_EVENT_MALFORMED', `event ${detail}`, options);
}
