import { statSync } from 'node:fs';
import type { CollateralRequest } from '../../attestation/collateral.ts';
import { answersOfCollateral } from '../../attestation/dcap/answers-of-collateral.ts';
import { collateralJson, parseCollateralJson } from '../../attestation/dcap/collateral-format.ts';
import { lacksPckChain, ownChain, pckChainRequestOf, withPckChain } from '../../attestation/dcap/missing-chain.ts';
import { collateralRequestOf } from '../../attestation/dcap/pck-chain.ts';
import { tdxRoots } from '../../attestation/roots/given-roots.ts';
import { pccsBase } from '../../attestation/dcap/pccs-answers.ts';
import { gpusInAnswer, unboundGpusIn } from '../../attestation/library/gpus.ts';
import { parseRecording, recordingJson } from '../../attestation/recording.ts';
import { DEFAULT_PCCS_URL } from '../../attestation/dcap/ask-pccs.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { createPccs } from '../../verifier/collateral/pccs.ts';
import { Revocations } from '../../verifier/collateral/revocations.ts';
import { type CommandIo, readInput, readInputText } from '../command-io.ts';
import { acceptUnderAny, createOnlineSources, type OnlinePlaces } from '../online-sources.ts';
import { regularFile, replaceUserFile } from '../replace-file.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { type CollateralExitCode, explicitRoots, reported } from './command.ts';
import { contentsOfText } from './contents.ts';
import { describeCollateral } from './describe.ts';
import { checkEvidenceFile } from './evidence-file.ts';
import { recordGpuAnswers } from './gpus.ts';
import { importContents, importRevocations } from './import.ts';
import { refuseOlderSet } from './keep-newer.ts';
import {
  addToRecording,
  type Answer,
  recordAnswers,
  recordChip,
  type RecordContext,
  refuseOlderAnswers,
  withRevocations,
} from './record.ts';
import { quoteIn, wantedByName, wantedChip, type WantedChip } from './request.ts';

export interface FetchOptions {
  readonly fmspc: string | null;
  readonly ca: string | null;
  readonly tee: string;
  /** File with evidence whose collateral is wanted. */
  readonly evidence: string | null;
  /** An SEV-SNP machine: line of processors, CHIP_ID and REPORTED_TCB of its reports in hex; all or none. */
  readonly snpProduct: string | null;
  readonly chipId: string | null;
  readonly tcb: string | null;
  readonly places: OnlinePlaces;
  /** Files of trust anchors instead of the vendors'. */
  readonly roots: readonly string[];
  /** File for one set of DCAP collateral. */
  readonly out: string | null;
  /** Cache directory of a KMS or agent, for everything. */
  readonly cacheDir: string | null;
  /** File of recorded HTTP answers that everything is added to. */
  readonly recording: string | null;
}

/**
 * `dstack collateral fetch`: fetches and verifies what a verifier otherwise gets from the network, and writes it to the
 * places named. `out` gets one set of DCAP collateral. `recording` and `cacheDir` get everything: for evidence all that
 * its platform needs, for a chip AMD's certificates.
 */
export function runCollateralFetch(options: FetchOptions, io: CommandIo): Promise<CollateralExitCode> {
  return reported(io, async () => {
    const { out, cacheDir, recording, places } = options;
    if (out === null && cacheDir === null && recording === null)
      throw new VerifyInputError('USAGE', 'one of --out, --cache-dir and --recording is needed');
    const evidence = options.evidence === null ? null : await readInput(options.evidence, io);
    if (evidence !== null) checkEvidenceFile(evidence, String(options.evidence));
    const explicit = await explicitRoots(options.roots, io);
    const anchors = tdxRoots(explicit);
    const missingLists = new Set<string>();
    const wanted = { ...options, evidence, explicit, anchors, revocations: new Revocations(anchors), missingLists };
    const gpus = gpusWanted(wanted, io);
    const answers = gpus.isAll ? [] : await answersOf(wanted, io).finally(() => keepRevocations(wanted, io));
    const earlier = async (): Promise<string | null> => (recording === null ? null : present(recording, io));
    const ofGpus = gpus.bundles.length === 0 ? null : await recordGpuAnswers(gpus.bundles, await earlier(), wanted, io);
    const all = [...answers, ...(ofGpus?.answers ?? [])];
    if (recording !== null) await record(recording, all, wanted, io);
    const { certificateHosts } = places;
    if (cacheDir !== null)
      await importContents(await contentsOfText(recordingJson(all)), { cacheDir, explicit, certificateHosts }, io);
    if (ofGpus?.problem) throw ofGpus.problem;
    if (missingLists.size > 0)
      throw new CollateralError(
        'COLLATERAL_UNAVAILABLE',
        "AMD's revocation list is unavailable, so only the rest was saved: repeat this command",
      );
    return 0;
  });
}

interface Wanted extends Omit<FetchOptions, 'evidence'>, RecordContext {
  /** Read once, since it may come through a pipe. */
  readonly evidence: Uint8Array | null;
  /** Intel's trust anchors, DER. */
  readonly anchors: readonly Uint8Array[];
}

/** Runs after a failure too. Otherwise the places would go on accepting what this command knows to be revoked. */
async function keepRevocations(
  { revocations, anchors, cacheDir, out, recording, places }: Wanted,
  io: CommandIo,
): Promise<void> {
  if (revocations.lists.length === 0) return;
  if (cacheDir !== null) await importRevocations(revocations, cacheDir, anchors, io);
  for (const path of [out, recording]) {
    if (path === null || !isFile(path)) continue;
    const before = await readInputText(path, io);
    const after = await withRevocations(before, revocations, pccsBase(places.pccsUrls[0] ?? DEFAULT_PCCS_URL));
    if (after === before) continue;
    await replaceFile(path, after);
    io.err(`added new revocations to ${path}`);
  }
}

/** Reading a pipe or a terminal would wait for ever. Writing refuses them. */
const isFile = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isFile() === true;

interface GpusWanted {
  readonly bundles: readonly Uint8Array[];
  /** True for a file with nothing but evidence of GPUs. */
  readonly isAll: boolean;
}

/** Evidence of GPUs in the file, which may have that of their machine too. */
function gpusWanted({ evidence, recording, cacheDir, out }: Wanted, io: CommandIo): GpusWanted {
  if (evidence === null) return { bundles: [], isAll: false };
  const unbound = unboundGpusIn(evidence);
  const isAll = unbound?.isAlone ?? false;
  const bundles = [...gpusInAnswer(evidence).bundles, ...(unbound === null ? [] : [unbound.bundle])];
  const elsewhere = '--out is for DCAP collateral; answers about GPUs go to --recording or --cache-dir';
  if (isAll && out !== null) throw new VerifyInputError('USAGE', elsewhere);
  if (recording !== null || cacheDir !== null || bundles.length === 0) return { bundles, isAll };
  io.err(elsewhere);
  return { bundles: [], isAll };
}

/** Fetches everything requested, and writes `out`. */
async function answersOf(options: Wanted, io: CommandIo): Promise<readonly Answer[]> {
  const { out, cacheDir, recording, evidence } = options;
  const chip = chipOf(options);
  if (chip !== null && out !== null)
    throw new VerifyInputError(
      'USAGE',
      '--out is for DCAP collateral; certificates of a chip go to --recording or --cache-dir',
    );
  const set = out !== null || (evidence === null && chip === null) ? await fetchSet(options, io) : [];
  if (cacheDir === null && recording === null) return set;
  if (chip !== null) return recordChip(chip, options, io);
  return evidence === null ? set : recordAnswers(evidence, options, io);
}

function chipOf({ fmspc, ca, evidence, snpProduct, chipId, tcb }: Wanted): WantedChip | null {
  if (snpProduct === null && chipId === null && tcb === null) return null;
  if (snpProduct === null || chipId === null || tcb === null)
    throw new VerifyInputError('USAGE', '--snp-product, --chip-id and --tcb belong together');
  if (evidence !== null || fmspc !== null || ca !== null)
    throw new VerifyInputError('USAGE', '--snp-product is for neither --evidence nor --fmspc and --ca');
  return wantedChip(snpProduct, chipId, tcb);
}

/** @returns the HTTP answers that make up the set */
async function fetchSet(options: Wanted, io: CommandIo): Promise<readonly Answer[]> {
  const { places, anchors, out } = options;
  const { wanted, chain } = await wantedBy(options, io);
  const urls = places.pccsUrls.length === 0 ? [DEFAULT_PCCS_URL] : places.pccsUrls;
  const observe = (endpoint: number, error: CollateralError | null): void => {
    if (error !== null) io.err(`${urls[endpoint]}: ${error.code}: ${messageChain(error)}`);
  };
  const accept = options.revocations.accepting(acceptUnderAny(anchors, io.now));
  const { collateral } = await createPccs({ urls, accept, observe }).fetch(wanted);
  if (out !== null) {
    const load = async () => parseCollateralJson(await readInputText(out, io));
    if (isFile(out)) await refuseOlderSet(wanted, collateral, load, { path: out, roots: anchors, now: io.now() });
    await replaceFile(out, `${collateralJson({ ...collateral, pckCertificateChain: chain })}\n`);
  }
  for (const line of describeCollateral(collateral, wanted, io.now())) io.out(line);
  return answersOfCollateral(collateral, wanted, pccsBase(urls[0] ?? DEFAULT_PCCS_URL));
}

async function record(path: string, answers: readonly Answer[], { explicit }: Wanted, io: CommandIo): Promise<void> {
  const before = await present(path, io);
  if (before !== null) await refuseOlderAnswers(answers, path, before, explicit, io);
  await replaceFile(path, addToRecording(before, answers));
  for (const { url } of answers) io.out(`recorded ${printable(url)}`);
}

/** Text of a recording; null if there is none yet. */
async function present(path: string, io: CommandIo): Promise<string | null> {
  if (!isFile(path)) return null;
  const text = await readInputText(path, io);
  try {
    parseRecording(text);
  } catch (error) {
    throw withContext(error, `${path} is no recording, so nothing can be added to it`);
  }
  return text;
}

/** The collateral to fetch, and the PCK chain of a quote that carries none. A quote's own chain is not verified here. */
async function wantedBy(
  { fmspc, ca, tee, evidence, places, anchors }: Wanted,
  io: CommandIo,
): Promise<{ readonly wanted: CollateralRequest; readonly chain: string | null }> {
  if (evidence === null) {
    if (fmspc === null || ca === null)
      throw new VerifyInputError('USAGE', '--fmspc and --ca are needed, or --evidence');
    return { wanted: wantedByName(fmspc, ca, tee), chain: null };
  }
  if (fmspc !== null || ca !== null) throw new VerifyInputError('USAGE', '--evidence says both --fmspc and --ca');
  const quote = quoteIn(evidence);
  if (!lacksPckChain(quote)) return { wanted: collateralRequestOf(quote), chain: null };
  const online = createOnlineSources(places, { tdxRoots: anchors, clock: io.now });
  const request = pckChainRequestOf(quote);
  const chain = ownChain(request, (await online.collateral.getPckChain?.(request)) ?? null);
  return { wanted: collateralRequestOf(withPckChain(quote, chain)), chain };
}

/** Replaces the file atomically. */
async function replaceFile(path: string, content: string): Promise<void> {
  try {
    const found = statSync(path, { throwIfNoEntry: false });
    // Only root can keep the ownership of another user's file, and collateral is public.
    if (found !== undefined && [0, found.uid].includes(process.geteuid?.() ?? 0)) await replaceUserFile(path, content);
    else await new DurableFiles().replace(regularFile(path), content, 0o644);
  } catch (cause) {
    throw new VerifyInputError('INPUT_UNREADABLE', `cannot write ${path}`, { cause });
  }
}
