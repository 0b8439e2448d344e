// Checks what the operator says about an application's boot, and predicts its values for a policy.
import { isKnownProvider, providerMeasuredAs } from '../../attestation/key-providers.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readNamed } from '../run-command.ts';
import { applicationValues, type ApplicationValues, type Launches } from './application-values.ts';
import { bootVariants, type ConfigIdVersion, type StatedBoot } from './boot-variants.ts';
import type { MeasuredCompose } from './compose-file.ts';
import type { Launch } from './launch-events.ts';
import { isBefore067, isSince067, type Release, untestedText } from './release.ts';

export interface LaunchOptions {
  /** Hex; by default the beginning of the compose hash. */
  readonly appId?: string;
  /** Hex. */
  readonly keyProviderId?: string;
  /** Hex. */
  readonly mrKms?: string;
  /** Decimal; by default 0. */
  readonly appEpoch?: string;
  /** True if the host pins that epoch. */
  readonly pinAppEpoch?: boolean;
  /** Names, separated by commas; by default those of the image's release. */
  readonly events?: string;
  /** False where the host leaves MRCONFIGID empty. */
  readonly configId: boolean;
  readonly configIdVersion?: '1' | '2' | '3';
}

/** An OS image on a machine. */
export interface LaunchedImage {
  readonly launches: Launches;
  /** Hex. */
  readonly hash: string;
  readonly release: Release;
  readonly hasGpus: boolean;
}

const MAX_EPOCH = 0xffff_ffff;
const CONFIG_ID_ASSUMED = 'a TDX host has not turned MRCONFIGID off (--no-config-id)';
const EPOCH_ASSUMED = "the application's keys have never been rotated, so its app epoch is 0 (--app-epoch)";
const NO_PIN_ASSUMED = 'a TDX host does not pin the app epoch (--pin-app-epoch)';

const usage = (detail: string): CommandError => new CommandError('USAGE', detail);

/** Whether an SEV-SNP guest is launched with Secure TSC; null if that depends on its VMM or on an unknown compose file. */
export function hasSecureTsc(release: Release, compose: MeasuredCompose | null): boolean | null {
  if (compose === null) return null;
  // A newer guest does not boot without it.
  return compose.wantsSecureTime && (isSince067(release) ? true : null);
}

/** @throws CommandError USAGE, REFUSED */
export function predictApplication(
  image: LaunchedImage,
  compose: MeasuredCompose,
  options: LaunchOptions,
): { readonly values: ApplicationValues; readonly assumptions: readonly string[] } {
  const { launches, release, hasGpus } = image;
  const stated = statedBoot(options);
  if (release.isUntested && stated.names === null)
    throw new CommandError(
      'REFUSED',
      `${untestedText(release)}, so its measurements cannot be predicted. Upgrade dstack-node, or use a tested image. If you know which events this release measures, name them with --events`,
    );
  checkProvider(compose, image, options);
  const launch: Launch = {
    compose,
    hasGpus,
    osImageHash: Buffer.from(image.hash, 'hex'),
    appId: hexOption('--app-id', options.appId, 20) ?? compose.hash.subarray(0, 20),
    keyProviderId: hexOption('--key-provider-id', options.keyProviderId) ?? compose.keyProviderId,
    mrKms: hexOption('--mr-kms', options.mrKms, 32),
    ...epochOf(compose, release, stated, options),
  };
  if (compose.keyProviderId.length > 0 && hex(compose.keyProviderId) !== hex(launch.keyProviderId))
    throw usage('--key-provider-id is not the key_provider_id that the compose file requires');
  const isUnpinnedTdx = launches.tdx !== null && !launch.isEpochPinned;
  return {
    values: applicationValues(launches, launch, bootVariants(release, launch, stated)),
    assumptions: [
      ...(isUnpinnedTdx && stated.configId === null ? [CONFIG_ID_ASSUMED] : []),
      ...(launch.appEpoch !== null && options.appEpoch === undefined ? [EPOCH_ASSUMED] : []),
      ...(launch.appEpoch !== null && isUnpinnedTdx ? [NO_PIN_ASSUMED] : []),
    ],
  };
}

function checkProvider(
  { keyProvider }: MeasuredCompose,
  { launches, release }: LaunchedImage,
  { keyProviderId }: LaunchOptions,
): void {
  if (!isKnownProvider(providerMeasuredAs(keyProvider)))
    throw usage(`this release does not know what the key provider ${keyProvider} measures`);
  if (keyProvider === 'sev-snp' && (launches.snp === null || keyProviderId))
    throw usage('the key provider sev-snp needs --platform sev-snp, and has no --key-provider-id');
  if (keyProvider === 'tdx-seal' && (launches.tdx === null || keyProviderId))
    throw usage('the key provider tdx-seal needs --platform tdx, and has no --key-provider-id');
  if (keyProvider === 'tdx-seal' && isBefore067(release))
    throw usage(`the key provider tdx-seal needs an image of upstream dstack 0.6.7 or later, not ${release.version}`);
}

function epochOf(
  { keyProvider }: MeasuredCompose,
  release: Release,
  { names, configId }: StatedBoot,
  { appEpoch, pinAppEpoch = false }: LaunchOptions,
): Pick<Launch, 'appEpoch' | 'isEpochPinned'> {
  const isMeasured = names?.includes('app-epoch') === true || (keyProvider === 'kms' && isSince067(release));
  if (!isMeasured && (appEpoch !== undefined || pinAppEpoch))
    throw usage(
      'only a machine with the key provider kms measures an app epoch, and only from upstream dstack 0.6.7 on',
    );
  if (appEpoch !== undefined && !(/^\d{1,10}$/.test(appEpoch) && Number(appEpoch) <= MAX_EPOCH))
    throw usage(`--app-epoch is not a number of 0 to ${MAX_EPOCH}`);
  if (pinAppEpoch && appEpoch === undefined) throw usage('--pin-app-epoch needs --app-epoch');
  if (pinAppEpoch && (configId ?? 3) !== 3) throw usage('a host that pins the app epoch sets MRCONFIGID of version 3');
  return { appEpoch: isMeasured ? Number(appEpoch ?? 0) : null, isEpochPinned: pinAppEpoch };
}

function statedBoot({ events, configId, configIdVersion }: LaunchOptions): StatedBoot {
  const version = configIdVersion === undefined ? null : (Number(configIdVersion) as ConfigIdVersion);
  return { names: events?.split(',').map((name) => name.trim()) ?? null, configId: configId ? version : 0 };
}

function hexOption(name: string, text: string | undefined, length?: number): Uint8Array | null {
  return text === undefined ? null : readNamed(name, () => readHex(text, length));
}
