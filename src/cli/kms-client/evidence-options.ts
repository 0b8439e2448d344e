import { agentAddress, explainFailure } from '../../../sdk/typescript/src/agent-address.js';
import { assignRoots, readRoot } from '../../attestation/roots/given-roots.js';
import { encodeAttestation } from '../../attestation/wire/decode.js';
import type { DstackKmsOptions } from '../../client/index.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import { createAgentEvidence } from '../../kms/agent-evidence.js';
import { createAgentCall } from '../../kms/agent-http.js';
import { type CommandIo, readInput } from '../command-io.js';
import { sourcesOf } from '../verify/sources.js';

/** Where the evidence of this machine comes from, and how that of the KMS is verified. */
export interface EvidenceOptions {
  readonly sysConfig?: string;
  /** Unix socket or URL of a guest agent. */
  readonly agent?: string;
  readonly collateral?: string;
  readonly insecureTdxRoot?: string;
}

/** The same as options of the client library. @throws CommandError USAGE; VerifyInputError */
export async function evidenceOptions(
  { sysConfig, agent, collateral, insecureTdxRoot: rootFile }: EvidenceOptions,
  io: CommandIo,
): Promise<Partial<DstackKmsOptions>> {
  const root = rootFile === undefined ? null : readRoot(await readInput(rootFile, io), rootFile);
  if (root !== null) io.err("WARNING: Intel's root is replaced: the KMS need not run on Intel hardware");
  const verifying = { explicit: assignRoots(root === null ? [] : [root]), at: new Date(io.now() * 1000) };
  return {
    ...(sysConfig === undefined ? {} : { sysConfigFile: sysConfig }),
    ...(agent === undefined ? {} : { attest: attestBy(agent) }),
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
  try {
    const agent = createAgentEvidence(createAgentCall(/^\w+:/.test(endpoint) ? endpoint : `unix:${endpoint}`));
    return async (reportData, signal) =>
      encodeAttestation(await agent.attest(reportData, signal === undefined ? {} : { signal }).catch(advise));
  } catch (cause) {
    throw new CommandError('USAGE', '--agent is neither a unix socket nor an http URL', { cause });
  }
}
