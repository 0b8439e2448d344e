import { join } from 'node:path';
import {
  collateralRequestFromKey,
  type CollateralRequest,
  type QuoteCollateral,
} from '../../attestation/collateral.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { createCollateralDirectory } from '../../verifier/collateral/collateral-directory.ts';
import { PCK_DIRECTORY, PckDirectory } from '../../verifier/collateral/pck-directory.ts';
import { type HostChain, recordedChains } from '../../attestation/dcap/pck-answers.ts';
import { recordedKindOf } from '../../attestation/recorded-kind.ts';
import { isRecordingText, parseRecording, type RecordedAnswer } from '../../attestation/recording.ts';
import { recordedSources } from '../../attestation/sources.ts';
import {
  createCertificateStore,
  IMPORTED_FILE,
  PUBLISHED_FILE,
  type StoredResponse,
} from '../../verifier/collateral/certificate-store.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { GPUS_FILE, loadGpuResponses } from '../../verifier/collateral/gpu-store.ts';
import { readRevocationFiles } from '../../verifier/collateral/revocation-files.ts';
import { Revocations } from '../../verifier/collateral/revocations.ts';
import { type CommandIo, readInputText } from '../command-io.ts';
import { orNothing } from './command.ts';
import { publishedIn } from './published.ts';
import { recordedSets } from '../../attestation/dcap/recorded-sets.ts';

/** Contents of a file or directory, unverified. */
export interface Contents {
  /** DCAP collateral, each set with the platform it is for. */
  readonly sets: readonly (readonly [CollateralRequest, QuoteCollateral])[];
  /** PCK chains of hosts whose quotes carry none. */
  readonly chains: readonly HostChain[];
  /** Certificates and revocation lists of vTPM keys and of SEV-SNP machines. */
  readonly published: readonly StoredResponse[];
  /** Reference measurements of GPUs, and OCSP answers. */
  readonly gpus: readonly RecordedAnswer[];
  /** Files that could not be read. */
  readonly unreadable: number;
}

/**
 * Reads a file with one set, or with recorded HTTP answers.
 * @throws VerifyInputError, CollateralError, VerificationError
 */
export async function contentsOfFile(file: string, io: CommandIo): Promise<Contents> {
  const text = await readInputText(file, io);
  const contents = await contentsOfText(text);
  if ([contents.sets, contents.chains, contents.published, contents.gpus].every(({ length }) => length === 0))
    throw new VerifyInputError('INPUT_UNREADABLE', `${file} holds no collateral`);
  return contents;
}

/** @throws CollateralError, VerificationError */
export async function contentsOfText(text: string): Promise<Contents> {
  const sets = await recordedSets(text, recordedSources(text).collateral);
  const recorded = isRecordingText(text) ? parseRecording(text) : [];
  const gpus = recorded.filter((answer) => answer.status === 200 && recordedKindOf(answer) === 'gpu');
  const rootCaCrls = sets.map(([, { rootCaCrl }]) => rootCaCrl);
  return { sets, chains: recordedChains(recorded), published: publishedIn(recorded, rootCaCrls), gpus, unreadable: 0 };
}

export interface CacheContents extends Contents {
  readonly revocations: Revocations;
  /** Why a file of revocations cannot be read, so that any set may lack one; null if all can. */
  readonly lostRevocations: string | null;
}

/**
 * Reads a cache directory. Each set has every revocation that the directory knows of.
 * @param roots DER of Intel's trust anchors
 */
export async function contentsOfDirectory(
  path: string,
  roots: readonly Uint8Array[],
  io: Pick<CommandIo, 'err'>,
): Promise<CacheContents> {
  const directory = createCollateralDirectory(path);
  let unreadable = 0;
  const loaded = <T>(name: string, load: () => Promise<readonly T[]>): Promise<readonly T[]> =>
    orNothing(load, (reason) => {
      unreadable++;
      io.err(`${join(path, name)}: ${reason}`);
    });
  const sets: (readonly [CollateralRequest, QuoteCollateral])[] = [];
  for (const key of (await directory.keys()).toSorted()) {
    const wanted = collateralRequestFromKey(key);
    const [collateral = null] = await loaded(`${key}.json`, async () => [await directory.read(key)]);
    if (wanted !== null && collateral !== null) sets.push([wanted, collateral]);
  }
  const published: StoredResponse[] = [];
  for (const name of [PUBLISHED_FILE, IMPORTED_FILE] as const)
    published.push(...(await loaded(name, () => createCertificateStore(path, name).load())));
  const gpus = await loaded(GPUS_FILE, () => loadGpuResponses(path));
  const chains = await loaded(PCK_DIRECTORY, () => new PckDirectory(path).read());
  const revocations = new Revocations(roots);
  let lostRevocations: string | null = null;
  const lists = await readRevocationFiles(path, (name, error) => {
    unreadable++;
    io.err((lostRevocations = `${join(path, name)}: ${messageChain(error)}`));
  });
  for (const list of lists) revocations.add(list);
  for (const [, set] of sets) revocations.learn(set);
  const current = sets.map(([wanted, set]) => [wanted, revocations.applyTo(set)] as const);
  return { sets: current, chains, published, gpus, unreadable, revocations, lostRevocations };
}
