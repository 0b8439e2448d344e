import { agentAddress, explainFailure } from '../../../sdk/typescript/src/agent-address.ts';
import { assignRoots, readRoot } from '../../attestation/roots/given-roots.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { DstackKms, type DstackKmsOptions, type EpochOptions } from '../../client/index.ts';
import { createAgentEvidence } from '../../kms/self/agent-evidence.ts';
import { type AgentCall, createAgentCall } from '../../kms/self/agent-http.ts';
import { PROOF_KEY_NAME } from '../../lib/crypto/key-proof.ts';
import { MAX_ROOT_BYTES } from '../../lib/encoding/file-sizes.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { CommandError, type CommandErrorCode } from '../../lib/errors/command-error.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { type CommandIo, readInput, readInputText } from '../command-io.ts';
import { readEpoch } from '../option-values.ts';
import { rootOf } from '../root-option.ts';
import { readNamed } from '../run-command.ts';
import { sourcesOf } from '../collateral/sources.ts';

/** How a program in a TEE without a guest agent names its KMS and itself. */
export interface KmsOptions {
  /** KMSs with the same root keys. */
  readonly kmsUrl: readonly string[];
  /** File with the CA certificate of the KMS, or its public key in hex. */
  readonly rootCa?: string;
  /** 20 bytes of hex. */
  readonly appId?: string;
  /** File with the launch ticket: everybody on the machine sees arguments. */
  readonly launchTicket?: string;
  /** Decimal; missing for the current one. */
  readonly rootEpoch?: string;
  readonly appEpoch?: string;
  readonly sysConfig?: string;
  /** Unix socket or URL of a guest agent. */
  readonly agent?: string;
  readonly collateral?: string;
  readonly insecureTdxRoot?: string;
  readonly insecureAllowUnpinnedKms: boolean;
  readonly insecureAllowUnattestedKms: boolean;
}

/**
 * Asks the KMS.
 * @param machine evidence and trust anchors in place of this machine's and the vendors', for tests
 * @throws CommandError
 */
export async function askKms<T>(
  options: KmsOptions,
  io: CommandIo,
  machine: Partial<DstackKmsOptions>,
  ask: (kms: DstackKms, epochs: EpochOptions) => Promise<T>,
): Promise<T> {
  const { kmsUrl: urls, rootCa, launchTicket, insecureAllowUnpinnedKms, insecureAllowUnattestedKms } = options;
  if (urls.length === 0) throw new CommandError('USAGE', '--kms-url is missing');
  if (rootCa === undefined && !insecureAllowUnpinnedKms)
    throw new CommandError(
      'USAGE',
      '--root-ca is missing: without it any server could be the KMS, and would know the keys. --insecure-allow-unpinned-kms accepts that',
    );
  const { appId: givenId } = options;
  const appId = givenId === undefined ? null : hex(readNamed('--app-id', () => readHex(givenId, 20)));
  const { rootEpoch, appEpoch } = options;
  const epochs = {
    ...(rootEpoch === undefined ? {} : { rootEpoch: readNamed('--root-epoch', () => readEpoch(rootEpoch)) }),
    ...(appEpoch === undefined ? {} : { appEpoch: readNamed('--app-epoch', () => readEpoch(appEpoch)) }),
  };
  try {
    const kms = new DstackKms({
      urls,
      insecureAllowUnpinnedKms,
      insecureAllowUnattestedKms,
      ...(rootCa === undefined ? {} : { root: await rootOf(rootCa, io) }),
      ...(appId === null ? {} : { appId }),
      ...(launchTicket === undefined ? {} : { launchTicket: await ticketOf(launchTicket, io) }),
      ...(await evidenceOptions(options, io)),
      ...machine,
    });
    io.err(`Connecting to KMS: ${urls.join(', ')}`);
    return await ask(kms, epochs);
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    throw new CommandError(MEANING[error.code] ?? 'UNAVAILABLE', messageChain(error));
  }
}

const MEANING: Readonly<Record<string, CommandErrorCode>> = {
  USAGE: 'USAGE',
  CONFIG_INVALID: 'USAGE',
  INPUT_UNREADABLE: 'USAGE',
  KMS_REFUSED: 'REFUSED',
  KMS_NOT_TRUSTED: 'REFUSED',
};

/** The ticket of notes/epochs.md section 10, without the line break that editors add. */
async function ticketOf(file: string, io: CommandIo): Promise<string> {
  const ticket = (await readInputText(file, io)).trim();
  const length = Buffer.byteLength(ticket);
  if (length < 32 || length > 1024)
    throw new CommandError('USAGE', `${file} has no launch ticket, which is 32 to 1024 bytes of text`);
  return ticket;
}

/** Where this machine's evidence comes from, and how the KMS's is verified. @throws CommandError USAGE; VerifyInputError */
async function evidenceOptions(
  { sysConfig, agent, collateral, insecureTdxRoot: rootFile }: KmsOptions,
  io: CommandIo,
): Promise<Partial<DstackKmsOptions>> {
  const root = rootFile === undefined ? null : readRoot(await readInput(rootFile, io, MAX_ROOT_BYTES), rootFile);
  if (root !== null) io.err("WARNING: Intel's root is replaced: the KMS need not run on Intel hardware");
  const verifying = { explicit: assignRoots(root === null ? [] : [root]), at: new Date(io.now() * 1000) };
  return {
    ...(sysConfig === undefined ? {} : { sysConfigFile: sysConfig }),
    ...(agent === undefined ? {} : { attest: attestBy(agent), ...(await proofKeyFrom(agent, io)) }),
    ...(collateral === undefined ? {} : { sources: await sourcesOf({ collateral }, verifying, io) }),
    ...(root === null ? {} : { trustRoots: { tdx: root.raw } }),
  };
}

function attestBy(endpoint: string): NonNullable<DstackKmsOptions['attest']> {
  const advise = (error: unknown): never => {
    if (!(error instanceof EvidenceSourceError) || error.code !== 'DEVICE_ABSENT') throw error;
    const code = (error.cause as NodeJS.ErrnoException | undefined)?.code;
    throw new EvidenceSourceError(error.code, explainFailure(agentAddress(endpoint), code, true));
  };
  const agent = createAgentEvidence(agentAt(endpoint));
  return async (reportData, signal) =>
    encodeAttestation(await agent.attest(reportData, signal === undefined ? {} : { signal }).catch(advise));
}

/** An agent's evidence needs a proof. Where the agent gives no proof key, the KMS says whether it does without one. */
async function proofKeyFrom(endpoint: string, io: CommandIo): Promise<Partial<DstackKmsOptions>> {
  try {
    const answer = await agentAt(endpoint)('GetKey', { path: PROOF_KEY_NAME, with_epochs: true });
    const proofEpochs = { rootEpoch: Number(answer.root_epoch ?? 0), appEpoch: Number(answer.app_epoch ?? 0) };
    return { proofKey: Buffer.from(String(answer.key), 'hex'), proofEpochs };
  } catch (error) {
    if (!(error instanceof EvidenceSourceError)) throw error;
    if (error.code !== 'DEVICE_ABSENT') io.err(`The key ${PROOF_KEY_NAME} cannot be had: ${messageChain(error)}`);
    return {};
  }
}

function agentAt(endpoint: string): AgentCall {
  try {
    return createAgentCall(/^\w+:/.test(endpoint) ? endpoint : `unix:${endpoint}`);
  } catch (cause) {
    throw new CommandError('USAGE', '--agent is neither a unix socket nor an http URL', { cause });
  }
}
