import { choosePlatform } from '../../app/agent/choose-platform.js';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.js';
import { PLATFORM_NAMES } from '../../attestation/tee-variant.js';
import { encodeAttestation } from '../../attestation/wire/decode.js';
import { paddedReportData } from '../../lib/crypto/report-data.js';
import { messageChain } from '../../lib/errors/base.js';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import { NO_SYS_CONFIG } from '../../client/sys-config.js';
import type { AgentState } from './agent.js';
import { codeOf, failure, type Finding, notChecked, within } from './finding.js';
import type { Environment, Settings } from './settings.js';

export interface MadeEvidence {
  readonly devices: Finding;
  /** A versioned attestation; null when neither the agent nor a device made one. */
  readonly evidence: Uint8Array | null;
  /** Why an agent that serves gave none. */
  readonly agentFailure: Finding | null;
}

export interface EvidenceRequest {
  /** Our own 32 random bytes, attested as they are: a socket with fewer rights takes no more. */
  readonly challenge: Uint8Array;
  readonly environment: Environment;
  readonly timeoutMs: number;
}

const DEVICE_REMEDIES: Readonly<Record<string, string>> = {
  NOT_THIS_PLATFORM:
    'Start this machine as a confidential one, load its driver (tdx_guest, sev-guest or nsm), and check default.core.platform.',
  DEVICE_ABSENT: 'Run as root, load the driver, and mount configfs at /sys/kernel/config.',
  DEVICE_BUSY: 'Something floods the device with requests. Try again, and see the dstack_quote_* metrics.',
};
const RESTART_QUOTING = "Run as root. If it still fails, have the host's operator restart its quoting service.";

/** Evidence from the agent. The device is asked only if that gives none: the two would disturb each other's quotes. */
export async function makeEvidence(
  { client }: AgentState,
  settings: Settings,
  request: EvidenceRequest,
): Promise<MadeEvidence> {
  try {
    const answer = await client?.attest(request.challenge);
    const ofAgent = answer === undefined ? null : Buffer.from(answer.attestation, 'hex');
    return { ...(await tryDevices(ofAgent, settings, request)), agentFailure: null };
  } catch (error) {
    const remedy =
      codeOf(error) === 'UNAUTHORIZED'
        ? 'Add "evidence" to the methods of this socket.'
        : "Read the agent's log. If it blames the device, have the host's operator restart its quoting service.";
    const agentFailure = failure('evidence', error, remedy, `the agent gives none: ${messageChain(error)}`);
    return { ...(await tryDevices(null, settings, request)), agentFailure };
  }
}

async function tryDevices(
  ofAgent: Uint8Array | null,
  settings: Settings,
  { challenge, environment, timeoutMs }: EvidenceRequest,
): Promise<Omit<MadeEvidence, 'agentFailure'>> {
  const found = (says: string): Finding => ({ subject: 'devices', status: 'ok', says, isPublic: true });
  let name = null;
  try {
    const device = await within(timeoutMs, 'finding the device', openDevice(settings, environment));
    name = PLATFORM_NAMES[device.variant];
    if (ofAgent !== null) return { devices: found(`${name} is here, and was left to the agent`), evidence: ofAgent };
    const made = device.attest(paddedReportData(challenge));
    const evidence = encodeAttestation(await within(timeoutMs, 'the device', made));
    return { devices: found(`${name} makes evidence`), evidence };
  } catch (error) {
    const code = codeOf(error);
    if (name === null && code === 'NOT_THIS_PLATFORM' && (ofAgent !== null || !isGuest(settings)))
      return {
        devices: notChecked('devices', 'none is visible here, as on a laptop or in a container'),
        evidence: ofAgent,
      };
    const says = `${name === null ? '' : `${name}: `}${messageChain(error)}`;
    if (ofAgent !== null) return { devices: { subject: 'devices', status: 'not checked', says }, evidence: ofAgent };
    const remedy = code.startsWith('NATIVE')
      ? 'Install the package where it has its native addon, or a C++ compiler to build it.'
      : (DEVICE_REMEDIES[code] ?? RESTART_QUOTING);
    return { devices: { ...failure('devices', error, remedy, says), isPublic: isOfDevice(error) }, evidence: null };
  }
}

/** True when only the driver and the kernel speak. A parser among the causes may quote the event log. */
function isOfDevice(error: unknown): boolean {
  if (!(error instanceof Error)) return error === undefined;
  return (error instanceof EvidenceSourceError || 'errno' in error) && isOfDevice(error.cause);
}

function isSimulated({ config }: Settings): boolean {
  return ['development', 'fixture'].includes(config.core.platform);
}

/** True where the agent's files say that there must be a device. */
function isGuest(settings: Settings): boolean {
  return !isSimulated(settings) && (settings.config.core.platform !== 'auto' || settings.sys !== NO_SYS_CONFIG);
}

async function openDevice(settings: Settings, environment: Environment): Promise<EvidenceSource> {
  const { config, compose, sys } = settings;
  const core = isSimulated(settings) ? { ...config.core, platform: 'auto' as const } : config.core;
  const { vmConfig, mrConfig } = sys;
  return (await choosePlatform({ core, compose, vmConfig, mrConfig, environment, clock: () => Date.now() / 1000 }))
    .evidence;
}
