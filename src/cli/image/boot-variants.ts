// A TDX guest's measurements depend on its files, its release and its host (notes/image-measurement.md section 7).
import type { Launch } from './launch-events.ts';
import { isSince067, type Release, release } from './release.ts';

/** 0 for an empty MRCONFIGID. */
export type ConfigIdVersion = 0 | 1 | 2 | 3;

/** One way in which the guest may boot. */
export interface BootVariant {
  /** What must hold for it; empty if it is the only one. */
  readonly conditions: readonly string[];
  /** Of the run-time events; null for a release whose events are not known. */
  readonly names: readonly string[] | null;
  readonly configId: ConfigIdVersion;
}

/** What the operator has said; null for nothing. */
export interface StatedBoot {
  readonly names: readonly string[] | null;
  readonly configId: ConfigIdVersion | null;
}

/** Possible values, each with its conditions. */
type Choices<T> = readonly (readonly [T, ...conditions: string[]])[];

export function bootVariants(image: Release, launch: Launch, stated: StatedBoot): readonly BootVariant[] {
  const events: Choices<BootVariant['names']> = stated.names === null ? eventNames(image, launch) : [[stated.names]];
  const ids: Choices<ConfigIdVersion> = stated.configId === null ? configIds(image, launch) : [[stated.configId]];
  return events.flatMap(([names, ...first]) =>
    ids.map(([configId, ...second]) => ({ names, configId, conditions: [...first, ...second] })),
  );
}

function eventNames(image: Release, launch: Launch): Choices<BootVariant['names']> {
  const { number: version } = image;
  if (version === null || version < release(0, 5, 0) || image.isUntested) return [[null]];
  const is06 = version >= release(0, 6, 0);
  // Builds of many months call themselves 0.6.0. Normalized kernels came after every change of the events but the last.
  const isSettled = version > release(0, 6, 0) || (is06 && image.isKernelNormalized);
  const usesKms = launch.compose.keyProvider === 'kms';
  const attestsGpus = is06 && launch.hasGpus && launch.compose.attestsGpus;
  const policies: Choices<boolean> =
    is06 && !isSettled
      ? [
          [true, 'the image measures gpu-policy-hash, as later builds of 0.6.0 do'],
          [false, 'the image does not measure gpu-policy-hash, like early builds of 0.6.0'],
        ]
      : [[is06]];
  const kms: Choices<boolean> = usesKms && !isSettled ? kmsChoices(is06, launch) : [[false]];
  const encryption: Choices<boolean> =
    isSettled && version === release(0, 6, 0)
      ? [
          [true, 'the image measures storage-encrypted, as the last builds of 0.6.0 do'],
          [false, 'the image does not measure storage-encrypted, like earlier builds of 0.6.0'],
        ]
      : [[isSettled]];
  const when = (holds: boolean, ...names: readonly string[]): readonly string[] => (holds ? names : []);
  return policies.flatMap(([measuresPolicy, ...first]) =>
    kms.flatMap(([measuresKms, ...second]) =>
      encryption.map(([measuresEncryption, ...third]) => {
        const names = [
          'system-preparing',
          'app-id',
          'compose-hash',
          ...when(measuresPolicy, 'init-script-hash', 'gpu-policy-hash'),
          ...when(attestsGpus && !isSettled, 'gpu-attestation'),
          'instance-id',
          'boot-mr-done',
          ...when(measuresKms, 'mr-kms'),
          ...when(usesKms, 'os-image-hash'),
          ...when(attestsGpus && isSettled, 'gpu-attestation'),
          'key-provider',
          ...when(usesKms && isSince067(image), 'app-epoch'),
          ...when(version >= release(0, 5, 5), 'storage-fs'),
          ...when(measuresEncryption, 'storage-encrypted'),
          'system-ready',
        ];
        return [names, ...first, ...second, ...third] as const;
      }),
    ),
  );
}

/** Guests measured an attested KMS until some build of 0.6.0. */
function kmsChoices(is06: boolean, { mrKms }: Launch): Choices<boolean> {
  if (!is06 && mrKms !== null) return [[true]];
  return [
    [true, is06 ? 'it measures mr-kms' : 'its KMS is attested'],
    [false, is06 ? 'it does not measure mr-kms' : 'its KMS is not attested'],
  ];
}

function configIds({ number: version }: Release, { compose, isEpochPinned }: Launch): Choices<ConfigIdVersion> {
  if (isEpochPinned) return [[3]];
  if (version !== null && version < release(0, 5, 2)) return [[0]];
  if (compose.keyProviderId.length === 0) return [[1]];
  return [
    [3, 'the host runs the VMM of upstream dstack 0.6 (--config-id-version 3)'],
    [2, 'the host runs the VMM of upstream dstack 0.5 (--config-id-version 2)'],
  ];
}
