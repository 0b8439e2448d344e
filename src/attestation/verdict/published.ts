import type { ExpectFile } from './expect-file.ts';
import type { Expected } from './options.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { bytesOfHex } from '../forms/byte-text.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';

const SAME_QUESTION = [
  ['appId', 'appId', 'application id'],
  ['composeHashes', 'composeHash', 'compose file'],
  ['composeHashes', 'composeHashes', 'compose file'],
  ['osImages', 'osImageHash', 'OS image'],
  ['osImages', 'osImages', 'OS image'],
  ['kmsRoots', 'kmsRoots', 'KMS'],
  ['devices', 'devices', 'devices'],
  ['mrAggregated', 'mrAggregated', 'measurement'],
  ['platforms', 'platforms', 'platforms'],
  // Projects alone demand GCP, and a list of platforms beside the file would lift that demand.
  ['gcpProjects', 'platforms', 'platforms'],
  ['gcpProjects', 'gcpProjects', 'Google Cloud projects'],
] as const;

/**
 * Joins an expect file with what the user named beside it. Neither overrides the other. Of two minimums, the higher one counts.
 * @param count the number of GPUs that the user named
 * @throws VerifyInputError USAGE
 */
export function withPublished({ gpus, ...listed }: ExpectFile, given: Expected, count: number | null): Expected {
  // The folder of an image that the file lists adds its measurements, and narrows the list to it.
  const { osImages = [], ...withoutImages } = listed;
  const isListed = osImages.some(
    (image) => given.osImageHash !== undefined && plain(image) === plain(given.osImageHash),
  );
  const published = isListed ? withoutImages : listed;
  for (const [inFile, option, what] of SAME_QUESTION) if (inFile in published && option in given) throw twice(what);
  if (gpus !== undefined && count !== null && gpus !== count) throw twice('number of GPUs');
  const number = count ?? gpus;
  const minimums = [listed, given].flatMap(({ minimumTcbEvaluationNumber }) => minimumTcbEvaluationNumber ?? []);
  // The user's projects demand GCP, also where the file allows further platforms.
  const demandsGcp = 'gcpProjects' in given && listed.platforms?.includes('gcp-tdx') === true;
  return {
    ...published,
    ...given,
    ...(demandsGcp ? { platforms: ['gcp-tdx'] } : {}),
    ...(minimums.length === 0 ? {} : { minimumTcbEvaluationNumber: Math.max(...minimums) }),
    ...(number === undefined ? {} : { gpus: number }),
  };
}

const plain = (value: Uint8Array | string): string =>
  hex((typeof value === 'string' ? bytesOfHex(value) : value) ?? new Uint8Array());

function twice(what: string): VerifyInputError {
  return new VerifyInputError('USAGE', `the expect file already names the ${what}: leave out one of the two`);
}
