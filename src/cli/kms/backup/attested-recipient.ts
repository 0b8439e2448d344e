import { randomBytes } from 'node:crypto';
import { Onboard } from '../../../../gen/dstack/kms/v1/onboard_pb.ts';
import { assignRoots, readRoot, replacementWarnings } from '../../../attestation/roots/given-roots.ts';
import { inspectEvidence, type InspectOptions } from '../../../attestation/verdict/inspect.ts';
import { MAX_ROOT_BYTES } from '../../../lib/encoding/file-sizes.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { VerifyInputError } from '../../../lib/errors/verify-input-error.ts';
import { CHALLENGE_BYTES, restoreReportData } from '../../../kms/backup/share-transport.ts';
import { type CommandIo, readInput } from '../../command-io.ts';
import { type OnlineOptions, placesOf } from '../../shared-options.ts';
import { isUndecided } from '../../../attestation/verdict/summary.ts';
import { type SnpCommandOptions, snpOptionsOf } from '../../verify/sev-snp.ts';
import { sourcesOf } from '../../collateral/sources.ts';
import { callOnboard } from '../onboard-client.ts';

/** What a holder demands of the KMS that gets their share. */
export interface TrustOptions extends OnlineOptions, SnpCommandOptions {
  /** `mr_aggregated`, lower-case hex. */
  readonly measurement: string;
  /** The number of its Google Cloud project, for a KMS on GCP. */
  readonly gcpProject?: string;
  readonly acceptTcbStatus: readonly string[];
  readonly acceptAdvisory: readonly string[];
  readonly collateral?: string;
  readonly root: readonly string[];
}

const ANY_PROJECT =
  "on GCP the measurement does not cover the kernel command line, so a machine in anybody's project might show it and keep the share. Name your project with --gcp-project";

const refused = (reason: string): CommandError => new CommandError('REFUSED', `no share was sent: ${reason}`);

/**
 * The age key of the KMS, if fresh, genuine and acceptable evidence binds it to the expected measurement.
 * @throws CommandError, VerifyInputError
 */
export async function attestedRecipient(kms: URL, trust: TrustOptions, io: CommandIo): Promise<string> {
  const options = await judgeOptions(trust, io);
  const challenge = randomBytes(CHALLENGE_BYTES);
  const { recipient, attestation } = await callOnboard(kms, Onboard.method.getRestoreKey, { challenge });
  const { refusal, confirmed } = await inspectEvidence(attestation, {
    ...options,
    at: new Date(io.now() * 1000),
    expected: {
      reportData: restoreReportData(challenge, recipient),
      ...(trust.gcpProject === undefined ? {} : { gcpProjects: [trust.gcpProject] }),
    },
  }).catch((error: unknown) => {
    throw error instanceof VerifyInputError ? refused(messageChain(error)) : error;
  });
  if (refusal !== null) {
    const error = refused(`evidence of the KMS: ${refusal.code}: ${messageChain(refusal)}`);
    throw isUndecided({ refusal }) ? new CommandError('UNAVAILABLE', error.message) : error;
  }
  // The value found is not printed: pasting it would send the share to whichever machine answered.
  if (!confirmed?.appInfo || hex(confirmed.appInfo.mrAggregated) !== trust.measurement)
    throw refused('this machine does not have the expected measurement. Compute it with `dstack image measure`');
  if (confirmed.launch?.kind === 'sev-snp' && options.sevSnpTcbRequirements === undefined)
    throw refused('the firmware of an SEV-SNP machine cannot be checked without --sev-snp-tcb-requirements');
  if (confirmed.launch?.kind === 'gcp-tdx' && trust.gcpProject === undefined) throw refused(ANY_PROJECT);
  return recipient;
}

async function judgeOptions(trust: TrustOptions, io: CommandIo): Promise<Omit<InspectOptions, 'at'>> {
  const { collateral = null, acceptTcbStatus, acceptAdvisory } = trust;
  const roots = await Promise.all(
    trust.root.map(async (path) => ({ path, file: await readInput(path, io, MAX_ROOT_BYTES) })),
  );
  const explicit = assignRoots(roots.map(({ file, path }) => readRoot(file, path)));
  for (const warning of replacementWarnings(explicit)) io.err(warning);
  const online = collateral === null ? placesOf(trust) : null;
  return {
    sources: await sourcesOf({ collateral, online }, { explicit, at: new Date(io.now() * 1000) }, io),
    roots: roots.map(({ file }) => file),
    ...(await snpOptionsOf(trust, io)),
    tcb: { acceptedTcbStatuses: ['UpToDate', ...acceptTcbStatus], acceptedAdvisoryIds: acceptAdvisory },
  };
}
