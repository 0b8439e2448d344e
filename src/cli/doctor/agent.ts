import { resolve } from 'node:path';
import { agentAddress, explainFolder, isAwaited } from '../../../sdk/typescript/src/agent-address.ts';
import { AgentConnection } from '../../../sdk/typescript/src/agent-connection.ts';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { DstackError } from '../../../sdk/typescript/src/dstack-error.ts';
import { kmsRootIn } from '../../attestation/event-log/kms-root.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { keySource } from '../agent-client/describe.ts';
import { shellWord } from '../shell-word.ts';
import { codeOf, failure, type Finding } from './finding.ts';
import type { Settings } from './settings.ts';
import type { AgentRequestOf } from '../../client/messages.ts';

export interface AgentState {
  readonly finding: Finding;
  /** null unless it serves. */
  readonly client: DstackClient | null;
  readonly version: string | null;
  /** Root of the KMS that it says its keys are from; null for none. */
  readonly kmsRoot: Uint8Array | null;
}

const OUTAGES = ['NOT_READY', 'UNREACHABLE', 'TIMEOUT', 'INVALID_ANSWER'];

/** Asks what `dstack status` asks. */
export async function tryAgent(settings: Settings, timeoutMs: number): Promise<AgentState> {
  const client = new DstackClient(settings.endpoint, { timeoutMs });
  let version: string | null = null;
  try {
    version = await client.version().then(
      (answer) => answer.version,
      // Upstream's older agents have no such method, and say so.
      (error: unknown) => (OUTAGES.includes(codeOf(error)) ? Promise.reject(error) : null),
    );
    const info = await client.info();
    const keys = keySource(info.key_provider_info);
    const says = `${versionText(version)} serves application ${info.app_id}${keys === '' ? '' : `, booted with keys from ${keys}`}`;
    const doubt = await doubtOfEpochs(settings, timeoutMs);
    const finding: Finding = {
      subject: 'agent',
      status: doubt === null ? 'ok' : 'warning',
      says: `${says}; ${doubt ?? 'no key was fetched from this socket'}`,
    };
    return { finding, client, version, kmsRoot: kmsRootIn(info.key_provider_info) };
  } catch (error) {
    if (OUTAGES.includes(codeOf(error)))
      return { finding: outage(error, settings), client: null, version, kmsRoot: null };
    if (codeOf(error) === 'REFUSED' && (await isOtherListener(settings, timeoutMs))) {
      const says = "this is the agent's tappd.sock or its public port, which have other calls";
      const finding = failure('agent', error, "Name the agent's dstack.sock in --endpoint.", says);
      return { finding, client: null, version, kmsRoot: null };
    }
    // A socket with fewer rights may still give evidence, and a failing device shows there with its remedy.
    const says = `${versionText(version)} answers, but refuses Info: ${messageChain(error)}`;
    return { finding: { subject: 'agent', status: 'warning', says }, client, version, kmsRoot: null };
  }
}

/** Requests an invalid algorithm, so no key is made. An agent without its epochs answers NOT_READY first. */
async function doubtOfEpochs({ endpoint }: Settings, timeoutMs: number): Promise<string | null> {
  try {
    await new AgentConnection(endpoint, { timeoutMs }).call('/v1/GetKey', {
      domain: 'dstack-doctor',
      algorithm: 'none',
    } satisfies AgentRequestOf<'v1/GetKey'>);
  } catch (error) {
    if (['NOT_READY', 'TIMEOUT'].includes(codeOf(error)))
      return `calls that need the epochs of its keys, such as /v1/GetKey, fail: ${messageChain(error)}`;
  }
  return null;
}

function isOtherListener({ endpoint }: Settings, timeoutMs: number): Promise<boolean> {
  return new AgentConnection(endpoint, { timeoutMs })
    .call('/prpc/Info', {})
    .then((info) => info.text('app_id') !== '')
    .catch(() => false);
}

function versionText(version: string | null): string {
  return version === null ? 'an agent of unknown version' : `version ${version}`;
}

function outage(error: unknown, { endpoint, developmentCommand, developmentSocket }: Settings): Finding {
  const start = `Start ${developmentCommand ?? 'the guest agent, whose systemd unit is dstack-guest-agent'}`;
  const mend = (remedy: string, says?: string): Finding => failure('agent', error, remedy, says);
  if (error instanceof DstackError && error.reason === 'NO_LOOKUPS') {
    const remedy =
      "A simulated agent asks no vendor's service. Under [default.core] in its configuration, set collateral_file to a file with the collateral of the KMS's machine, and restart it.";
    // No other repair helps this agent, so it does not count as waiting.
    return { ...mend(remedy), code: 'COLLATERAL_UNAVAILABLE' };
  }
  if (codeOf(error) === 'NOT_READY')
    return mend(
      'The agent keeps asking for its keys. If the KMS refuses them, `dstack kms refused --config <its configuration>` there shows what to allow. If that lists nothing, `dstack kms check --config <its configuration>` shows what the KMS lacks.',
    );
  const address = agentAddress(endpoint);
  if (developmentSocket !== null && ('url' in address || resolve(address.socketPath) !== resolve(developmentSocket)))
    return mend(
      `The development system has another socket. Run \`dstack doctor --dev --endpoint ${shellWord(developmentSocket)}\`.`,
      `no agent answers at ${endpoint}`,
    );
  if (codeOf(error) !== 'UNREACHABLE' || 'url' in address)
    return mend("Check that this is the agent's address, read the agent's log, and restart it.");
  const { socketPath } = address;
  const cause = error instanceof Error && error.cause instanceof Error && 'code' in error.cause ? error.cause.code : '';
  if (cause === 'EACCES')
    return mend('Run as a user who may write to the socket.', `no permission to use ${socketPath}`);
  if (isAwaited(address, String(cause)))
    return mend(
      'Read the log of the service dstack-agent, and check that it mounts the same volume.',
      `no agent listens at ${socketPath}`,
    );
  if (cause === 'ENOENT')
    return mend(
      developmentCommand !== null
        ? `${start}.`
        : `${start}. In a container, mount the volume of the service dstack-agent, or /var/run/dstack.sock. Without a TEE, start \`dstack dev\`, and run \`dstack doctor --dev\`.`,
      `there is no socket at ${socketPath}`,
    );
  if (cause !== 'ECONNREFUSED') return mend("Check the socket's path, and read the agent's log.");
  const ofFolder = explainFolder(socketPath);
  if (ofFolder !== null) return mend(`${ofFolder.remedy}.`, `${socketPath} is a folder: ${ofFolder.cause}`);
  return mend(
    `${start}. If it runs, restart this container, which has the socket of an earlier start.`,
    `nothing listens at ${socketPath}`,
  );
}
