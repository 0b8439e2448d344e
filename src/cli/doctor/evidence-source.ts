import { constants } from 'node:os';
import { AgentConnection } from '../../../sdk/typescript/src/agent-connection.ts';
import { choosePlatform } from '../../app/agent/choose-platform.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { PLATFORM_NAMES, type TeeVariant } from '../../attestation/tee-variant.ts';
import { answersTo } from '../../attestation/verdict/challenge.ts';
import { decodeAttestation, encodeAttestation } from '../../attestation/wire/decode.ts';
import { paddedReportData } from '../../lib/crypto/report-data.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { EvidenceSourceError, NoBootLog } from '../../lib/errors/evidence-source-error.ts';
import { NO_SYS_CONFIG } from '../../client/sys-config.ts';
import type { AgentState } from './agent.ts';
import { codeOf, failure, type Finding, notChecked, within } from './finding.ts';
import type { Environment, Settings } from './settings.ts';
import type { AgentRequestOf } from '../../client/messages.ts';

const { EACCES, EPERM, EBUSY, EIO } = constants.errno;

/** Intel's quoting library makes no quote without the host's certificate, which a restart does not bring. */
const CHECK_TDX_HOST =
  "Have the host's operator check that its quoting service runs, that this reaches its PCCS, and that the host is registered with Intel.";

const SHOW_CCEL =
  'A container does not see the boot log: mount /sys/firmware/acpi/tables/data/CCEL at another path, and name that in DSTACK_CCEL_FILE. If the machine itself lacks that file, boot it with firmware and a kernel that provide the CCEL table.';

export interface MadeEvidence {
  readonly devices: Finding;
  /** A versioned attestation; null when neither the agent nor a device made one. */
  readonly evidence: Uint8Array | null;
  /** What the evidence must be about. */
  readonly reportData: Uint8Array;
  /** Why an agent that serves gave none. */
  readonly agentFailure: Finding | null;
}

export interface EvidenceRequest {
  /** Our own 32 bytes, attested as they are: a socket with fewer rights takes no more. */
  readonly challenge: Uint8Array;
  readonly environment: Environment;
  readonly timeoutMs: number;
}

const IF_HOST = `Read the agent's log, which names the cause. If that is a TDX host that makes no quote: ${CHECK_TDX_HOST}`;
const AGENT_REMEDIES: Readonly<Record<string, string>> = {
  UNAUTHORIZED: 'Add "challenge" to the methods of this socket.',
  RESOURCE_EXHAUSTED: `Try again, and see in the dstack_quote_* metrics whether something floods the agent. ${IF_HOST}`,
  REFUSED: `Check that this is the agent's dstack.sock, and upgrade an agent that has no Attest. ${IF_HOST}`,
};

/** Evidence from the agent. The device is asked only if that gives none: the two would disturb each other's quotes. */
export async function makeEvidence(
  { client }: AgentState,
  settings: Settings,
  request: EvidenceRequest,
): Promise<MadeEvidence> {
  const { challenge, timeoutMs } = request;
  // The SDK's `attest` would warn of recorded evidence, for which the next check has the remedy.
  const attest = async (): Promise<string> => {
    const message: AgentRequestOf<'Attest'> = { report_data: hex(challenge) };
    return (await new AgentConnection(settings.endpoint, { timeoutMs }).call('/Attest', message)).filled('attestation');
  };
  try {
    let reportData = challenge;
    const answer =
      client &&
      (await attest().catch(async (error: unknown) => {
        if (codeOf(error) !== 'INVALID_ARGUMENT') throw error;
        // A socket of the group `challenge` takes no report data, and its agent chooses the tag.
        const tagged = (await client.answerChallenge(challenge)).attestation;
        const { stack } = decodeAttestation(Buffer.from(tagged, 'hex'));
        reportData = answersTo(challenge, null).find((data) => equalBytes(data, stack.reportData)) ?? challenge;
        return tagged;
      }));
    const ofAgent = answer === null ? null : Buffer.from(answer, 'hex');
    return { ...(await tryDevices(ofAgent, settings, request)), reportData, agentFailure: null };
  } catch (error) {
    const remedy = AGENT_REMEDIES[codeOf(error)] ?? IF_HOST;
    const agentFailure = failure('evidence', error, remedy, `the agent gives none: ${messageChain(error)}`);
    return { ...(await tryDevices(null, settings, request)), reportData: challenge, agentFailure };
  }
}

async function tryDevices(
  ofAgent: Uint8Array | null,
  settings: Settings,
  { challenge, environment, timeoutMs }: EvidenceRequest,
): Promise<Pick<MadeEvidence, 'devices' | 'evidence'>> {
  const found = (says: string): Finding => ({ subject: 'devices', status: 'ok', says, isPublic: true });
  let variant = null;
  try {
    const device = await within(timeoutMs, 'finding the device', openDevice(settings, environment, timeoutMs));
    variant = device.variant;
    const name = PLATFORM_NAMES[variant];
    if (ofAgent !== null) return { devices: found(`${name} is here, and was left to the agent`), evidence: ofAgent };
    const made = device.attest(paddedReportData(challenge));
    const evidence = encodeAttestation(await within(timeoutMs, 'the device', made));
    return { devices: found(`${name} makes evidence`), evidence };
  } catch (error) {
    const code = codeOf(error);
    if (variant === null && code === 'NOT_THIS_PLATFORM' && (ofAgent !== null || !isGuest(settings)))
      return {
        devices: notChecked('devices', 'none is visible here, as on a laptop or in a container'),
        evidence: ofAgent,
      };
    const says = `${variant === null ? '' : `${PLATFORM_NAMES[variant]}: `}${messageChain(error)}`;
    if (ofAgent !== null) return { devices: { subject: 'devices', status: 'not checked', says }, evidence: ofAgent };
    const remedy = deviceRemedy(error, variant);
    return { devices: { ...failure('devices', error, remedy, says), isPublic: isOfDevice(error) }, evidence: null };
  }
}

/** True when only the driver and the kernel speak. A parser among the causes may quote the event log. */
function isOfDevice(error: unknown): boolean {
  if (!(error instanceof Error)) return error === undefined;
  return (error instanceof EvidenceSourceError || 'errno' in error) && isOfDevice(error.cause);
}

function usesNoDevice({ config }: Settings): boolean {
  return ['agent', 'development', 'fixture'].includes(config.core.platform);
}

/** True where the agent's files say that there must be a device. */
function isGuest(settings: Settings): boolean {
  return !usesNoDevice(settings) && (settings.config.core.platform !== 'auto' || settings.sys !== NO_SYS_CONFIG);
}

async function openDevice(
  settings: Settings,
  environment: Environment,
  hostDeadlineMs: number,
): Promise<EvidenceSource> {
  const { config, compose, sys } = settings;
  const core = usesNoDevice(settings) ? { ...config.core, platform: 'auto' as const } : config.core;
  const { vmConfig, mrConfig } = sys;
  const clock = (): number => Date.now() / 1000;
  return (await choosePlatform({ core, compose, vmConfig, mrConfig, environment, hostDeadlineMs, clock })).evidence;
}

/** Returns the remedy for a device that made no evidence. @param variant null when none was found */
function deviceRemedy(error: unknown, variant: TeeVariant | null): string {
  const [code, errno] = [codeOf(error), errnoOf(error)];
  const host = variant === 'dstack-tdx' ? CHECK_TDX_HOST : "Tell the host's operator or your cloud provider.";
  if (code.startsWith('NATIVE'))
    return 'Install the package where it has its native addon, or a C++ compiler to build it.';
  if (code === 'NOT_THIS_PLATFORM')
    return 'Start this machine as a confidential one, load its driver (tdx_guest, sev-guest or nsm), and check default.core.platform.';
  if (errno === EACCES || errno === EPERM) return 'Run as root, and in a container give it the device.';
  if (error instanceof NoBootLog)
    return variant === 'dstack-gcp-tdx'
      ? `${SHOW_CCEL} For the log of the TPM, mount securityfs at /sys/kernel/security.`
      : SHOW_CCEL;
  if (code === 'DEVICE_ABSENT')
    return 'Provide what the row names. For a device, load its driver, mount configfs at /sys/kernel/config, and in a container give it the device.';
  // Linux says EBUSY while the host has not answered an earlier request.
  if (errno === EIO || errno === EBUSY || code === 'DEVICE_TIMEOUT' || code === 'UNAVAILABLE')
    return `The host gives no evidence. ${host}`;
  if (code === 'DEVICE_BUSY') return 'Another program of this guest uses the device. Try again, or stop that program.';
  return `If the row names a file or a setting of this guest, correct it. Otherwise the host is at fault. ${host}`;
}

/** Node's numbers are negative, and the addon's are not. */
function errnoOf(error: unknown): number | null {
  if (!(error instanceof Error)) return null;
  return 'errno' in error && typeof error.errno === 'number' ? Math.abs(error.errno) : errnoOf(error.cause);
}
