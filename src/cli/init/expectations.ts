import type { ExpectFile } from '../../attestation/verdict/expect-file.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { gpuCount } from '../verify/gpus.ts';
import type { Previous } from '../shared/project/manifest.ts';
import { platformFields, platformWarnings } from './platforms.ts';
import { EXPECT, plainHex } from '../shared/project/project.ts';
import { isDevelopmentImage, isDevelopmentRoot, pinOf, siteOf } from '../shared/project/site.ts';
import { type Target } from './target.ts';

export interface ExpectOptions {
  readonly osImage: readonly string[];
  readonly gpus?: string;
  readonly appId?: string | undefined;
  readonly keepPrevious: boolean;
  readonly force: boolean;
}

interface Before {
  readonly expected: ExpectFile;
  readonly previous: Previous | null;
}

/** The part of the next `expect.json` that does not depend on the compose hash. */
export function basisOf(target: Target, { expected, previous }: Before, { force }: Pick<ExpectOptions, 'force'>) {
  const earlier = target.isDevelopment ? expected : withoutDevelopment(expected, previous);
  const mayChange = force || Object.keys(expected).length === 0;
  return { earlier, mayChange, places: platformFields(target, earlier, mayChange) };
}

/** The content of the next `expect.json`, and what the user should know about it. */
export function expectations(
  composeHash: string,
  target: Target,
  before: Before,
  options: ExpectOptions & { readonly appId: string },
) {
  const { keepPrevious, osImage } = options;
  const { earlier, mayChange, places } = basisOf(target, before, options);
  const roots = earlier.kmsRoots?.map(plainHex) ?? [];
  const isSameSite = target.kmsRoot === null ? roots.length === 0 : roots.includes(target.kmsRoot);
  const listed = (value: string, others: readonly string[] = []): string[] =>
    keepPrevious ? [...new Set([...others.map(plainHex), value])] : [value];
  const expected = {
    version: 1,
    appId: plainHex(options.appId),
    composeHashes: listed(composeHash, earlier.composeHashes),
    osImages: osImage.length > 0 ? osImage : (target.osImages ?? earlier.osImages),
    ...places,
    kmsRoots: target.kmsRoot === null ? undefined : listed(target.kmsRoot, roots),
    gpus: gpuCount(options.gpus ?? null) ?? target.gpus ?? earlier.gpus,
    // Only verifiers before dstack-node 0.8 read it, and they are lax without it. A file that lacks it is still up to date.
    strict: mayChange ? true : before.expected.strict,
    accept: earlier.accept,
    // No option of this command writes these.
    devices: earlier.devices,
    mrAggregated: earlier.mrAggregated,
    minimumTcbEvaluationNumber: earlier.minimumTcbEvaluationNumber,
  };

  const warnings: string[] = [];
  if (keepPrevious && earlier !== before.expected)
    warnings.push('--keep-previous keeps nothing that was made for dstack dev, whose keys protect nothing');
  if (earlier.mrAggregated !== undefined && earlier.composeHashes?.map(plainHex).includes(composeHash) !== true)
    warnings.push(`${EXPECT} keeps mrAggregated, which changes with the compose file: add the new measurement`);
  const images = expected.osImages?.map(plainHex);
  const dropped = earlier.osImages?.find((image) => images?.includes(plainHex(image)) === false);
  if (keepPrevious && dropped !== undefined)
    warnings.push(`--keep-previous keeps no OS image, so machines that still run ${dropped} are refused: name it too`);
  if (expected.gpus === undefined && before.expected.gpus !== undefined)
    warnings.push(
      `${EXPECT} no longer demands GPUs, so verifiers will not check them: add --gpus with the machine's number`,
    );
  if ((expected.kmsRoots?.length ?? 0) > 1)
    warnings.push(`${EXPECT} accepts keys from an earlier KMS root too, until you run this without --keep-previous`);
  // Another root is a rotation or another site. Without a list, any image would pass.
  if (!isSameSite && !keepPrevious && expected.osImages !== undefined && expected.osImages === earlier.osImages)
    warnings.push(`${EXPECT} keeps its OS images for the new KMS root; name others with --os-image`);
  if (target.isSimulated === true)
    warnings.push(`${target.label} is the root of a dstack dev, whose keys protect nothing`);
  const isSimulatedImage = expected.osImages?.some(isDevelopmentImage) === true;
  if (!target.isDevelopment && isSimulatedImage)
    warnings.push(`${EXPECT} accepts the simulated OS image of dstack dev, whose evidence anybody can make`);
  else if (target.isDevelopment && !isSimulatedImage)
    warnings.push('the KMS is that of dstack dev, which boots another OS image: add --root-ca for production');
  warnings.push(...platformWarnings(target, earlier, places));
  return { expected, warnings };
}

/** The same object if it has nothing of a development system. */
function withoutDevelopment(expected: ExpectFile, previous: Previous | null): ExpectFile {
  if (previous?.lock.production === true) return expected;
  if (siteOf(previous, expected) === 'development') return {};
  const { kmsRoots = [], osImages = [], composeHashes: _mixed, ...rest } = expected;
  if (!kmsRoots.map(plainHex).some(isDevelopmentRoot) && !osImages.some(isDevelopmentImage)) return expected;
  // The lists are mixed, and do not say which hash belongs to which root. Only the previous file is known.
  const [images, root] = [osImages.filter((image) => !isDevelopmentImage(image)), pinOf(previous)];
  return {
    ...(previous === null || root === undefined
      ? {}
      : { composeHashes: [hex(sha256(previous.bytes))], kmsRoots: [root] }),
    ...(images.length > 0 ? { osImages: images } : {}),
    ...rest,
  };
}
