import { collateralKey } from '../../attestation/collateral.ts';
import { createCollateralDirectory } from '../../verifier/collateral/collateral-directory.ts';
import { PckDirectory } from '../../verifier/collateral/pck-directory.ts';
import { pckAcceptance } from '../../verifier/collateral/pck-source.ts';
import { writeRevocationFile } from '../../verifier/collateral/revocation-files.ts';
import { Revocations } from '../../verifier/collateral/revocations.ts';
import { tdxRoots } from '../../attestation/roots/given-roots.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { isDirectory } from '../../lib/files/read-file.ts';
import type { CommandIo } from '../command-io.ts';
import { acceptUnderAny } from '../online-sources.ts';
import { type CollateralExitCode, explicitRoots, reported } from './command.ts';
import { type Contents, contentsOfDirectory, contentsOfFile } from './contents.ts';
import { importableGpuAnswers } from './import-gpus.ts';
import { type Destination, importablePublished } from './import-published.ts';
import { refuseOlderSet } from './keep-newer.ts';

export interface ImportOptions extends Omit<Destination, 'explicit'> {
  readonly file: string;
  /** Files of trust anchors instead of Intel's, and AMD's. */
  readonly roots: readonly string[];
}

/** `dstack collateral import`: puts collateral from a file into a cache directory. */
export function runCollateralImport(options: ImportOptions, io: CommandIo): Promise<CollateralExitCode> {
  return reported(io, async () => {
    const contents = await contentsOfFile(options.file, io);
    // An import into a mistyped folder would bring no revocation into force.
    if (!(await isDirectory(options.cacheDir)))
      throw new VerifyInputError(
        'USAGE',
        `${options.cacheDir} is no folder: name the collateral_cache_dir of the service, or create the folder first`,
      );
    await importContents(contents, { ...options, explicit: await explicitRoots(options.roots, io) }, io);
    return 0;
  });
}

/**
 * Imports everything, or only Intel's revocations unless all of it verifies and none is older than what is present.
 * @throws CollateralError COLLATERAL_REJECTED, COLLATERAL_ANSWER_INVALID
 */
export async function importContents(
  { sets, chains, published, gpus }: Contents,
  destination: Destination,
  io: CommandIo,
): Promise<void> {
  const { cacheDir, explicit } = destination;
  const anchors = tdxRoots(explicit);
  const accept = acceptUnderAny(anchors, io.now);
  const directory = createCollateralDirectory(cacheDir);
  const seen = new Revocations(anchors);
  for (const [, set] of sets) seen.learn(set);
  const known = await importRevocations(seen, cacheDir, anchors, io);
  const accepted = sets.map(([wanted, set]) => [wanted, accept(known.applyTo(set), wanted)] as const);
  const place = { path: cacheDir, roots: anchors, now: io.now() };
  for (const [wanted, { collateral }] of accepted)
    await refuseOlderSet(wanted, collateral, () => directory.read(collateralKey(wanted)), place);
  const acceptChain = pckAcceptance(anchors, io.now);
  for (const { pem } of chains) acceptChain(pem);
  const saveGpus = await importableGpuAnswers(gpus, destination, io);
  const savePublished = await importablePublished(published, destination, io);
  for (const [wanted, { collateral }] of accepted) {
    await directory.write(collateralKey(wanted), collateral);
    io.out(`imported ${collateralKey(wanted)}`);
  }
  for (const chain of chains.toReversed()) {
    await new PckDirectory(cacheDir).write(chain);
    io.out(`imported the PCK certificate of host ${chain.qeId}`);
  }
  if (sets.some(([, { pckCertificateChain }]) => pckCertificateChain !== null))
    io.err(
      "The file's pck_certificate_chain is of one machine, and is left out. If that machine's quotes carry no " +
        'certificate, fetch its collateral with --evidence and --recording, and import that.',
    );
  await savePublished();
  await saveGpus();
}

/** Returns all that the directory then knows of. */
export async function importRevocations(
  seen: Revocations,
  cacheDir: string,
  roots: readonly Uint8Array[],
  io: CommandIo,
): Promise<Revocations> {
  const { sets, revocations } = await contentsOfDirectory(cacheDir, roots, { err: () => undefined });
  for (const list of seen.lists) revocations.add(list);
  // A folder may have its revocations only in the sets, which an import replaces.
  for (const list of revocations.lists) await writeRevocationFile(cacheDir, list);
  if (sets.some(([, set]) => revocations.applyTo(set) !== set)) io.err(`added new revocations to ${cacheDir}`);
  return revocations;
}
