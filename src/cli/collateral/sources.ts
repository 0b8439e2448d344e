import { type ExplicitRoot, tdxRoots } from '../../attestation/roots/given-roots.ts';
import { NO_SOURCES, noCollateral, recordedSources, type Sources } from '../../attestation/sources.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { type CommandIo, readContent, readInput } from '../command-io.ts';
import { createOnlineSources, type OnlinePlaces } from '../online-sources.ts';
import { directorySources } from './directory-sources.ts';
import { isDirectory } from '../../lib/files/read-file.ts';

export interface SourceOptions {
  /** File of a QuoteCollateralV3 JSON object or of recorded HTTP answers, or a cache directory. */
  readonly collateral: string | null;
  /** Services to use instead of a file; without this option there is no network access. */
  readonly online?: OnlinePlaces | null;
}

/** Where to look up what the vendors publish: a file, a directory, or the network. @throws VerifyInputError */
export async function sourcesOf(
  { collateral, online = null }: SourceOptions,
  { explicit, at }: { readonly explicit: readonly ExplicitRoot[]; readonly at: Date },
  io: CommandIo,
): Promise<Sources> {
  if (collateral !== null && online !== null)
    throw new VerifyInputError('USAGE', '--collateral and --online are two answers to one question');
  if (collateral !== null && (await isDirectory(collateral)))
    return directorySources(collateral, tdxRoots(explicit), io);
  if (collateral !== null) return parseSources(await readInput(collateral, io), collateral);
  if (online === null)
    return { ...NO_SOURCES, collateral: noCollateral('neither --collateral nor --online was given') };
  return {
    ...createOnlineSources(online, { tdxRoots: tdxRoots(explicit), clock: () => at.getTime() / 1000 }),
    amdKdsUrl: online.amdKdsUrl,
  };
}

function parseSources(file: Uint8Array, path: string): Sources {
  const isDer = file[0] === 0x30 && file[1] === 0x82;
  if (isDer || Buffer.from(file.subarray(0, 32)).includes('-----BEGIN'))
    throw new VerifyInputError(
      'USAGE',
      `${path} is in PEM or DER: name AMD's files with --amd-cert, and a trust anchor with --root`,
    );
  try {
    return recordedSources(decodeText(file));
  } catch (cause) {
    // Names the encoding, or line and reason of a syntax error, if that is the cause.
    readContent(path, () => readJson(file));
    if (cause instanceof CollateralError)
      throw new VerifyInputError('INPUT_UNREADABLE', `cannot use ${path}`, { cause });
    throw cause;
  }
}
