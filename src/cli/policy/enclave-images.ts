// An enclave chooses its application id, and only its image is measured. So it gets the keys of every entry that lists that image.
import type { PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { refused } from './changes.ts';

/** @throws CommandError REFUSED if the edit from `before` to `after` lets one more entry share an enclave's image */
export function assertNoSharedEnclaveImage(before: PolicyParts, after: PolicyParts): void {
  const known = entriesOfEnclaveImages(before);
  for (const [image, appIds] of entriesOfEnclaveImages(after))
    if (appIds.length > Math.max(1, known.get(image)?.length ?? 0))
      throw refused(
        `the applications ${appIds.join(' and ')} would list the same enclave image, ${image}, so one enclave could get the keys of each: build an image for each application`,
      );
}

/** Only the image of an enclave is both an OS image and a compose hash. */
function entriesOfEnclaveImages({ general, apps }: PolicyParts): ReadonlyMap<string, readonly string[]> {
  const images = new Set(general?.osImages);
  for (const entry of apps?.values() ?? [])
    if (typeof entry !== 'string') for (const image of entry.osImages) images.add(image);
  const appIds = new Map<string, string[]>();
  for (const [id, entry] of apps ?? [])
    for (const hash of typeof entry === 'string' ? [] : entry.composeHashes)
      if (images.has(hash) && appIds.get(hash)?.at(-1) !== id) appIds.set(hash, [...(appIds.get(hash) ?? []), id]);
  return appIds;
}
