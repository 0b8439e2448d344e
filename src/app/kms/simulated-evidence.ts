import { createHash } from 'node:crypto';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import type { KmsEvidenceConfig } from '../../kms/config/kms-evidence-config.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { readHex } from '../../lib/encoding/hex.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { developmentBanner } from '../../simulator/banner.ts';
import { assertNoTeeDevice } from '../../simulator/refuse-real-tee.ts';
import { createDevelopmentTdx } from '../../simulator/tdx/tdx-platform.ts';
import type { Log } from '../../lib/log/log.ts';

export interface DevelopmentEvidenceInputs {
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

const named = (what: string, length: number): Uint8Array =>
  createHash('sha256').update(`dstack-node development KMS ${what}`).digest().subarray(0, length);

/** The OS image of every KMS on the development platform, as its machine names it. */
export const DEVELOPMENT_KMS_IMAGE = named('image', 32);

/**
 * Evidence of the KMS's own machine on the development platform.
 * @throws ConfigError for a file without a valid seed, EvidenceSourceError NOT_THIS_PLATFORM
 */
export function developmentEvidence(
  { seedFile, appId }: Extract<KmsEvidenceConfig, { source: 'development' }>,
  { clock, log }: DevelopmentEvidenceInputs,
): EvidenceSource {
  assertNoTeeDevice();
  const evidence = createDevelopmentTdx({
    seed: readSeed(seedFile),
    clock,
    app: {
      appId: appId === '' ? named('app id', 20) : Buffer.from(appId, 'hex'),
      composeHash: named('compose file', 32),
      instanceId: named('instance id', 20),
      keyProvider: { name: 'none', id: '' },
      storageFs: 'zfs',
    },
    imageHash: DEVELOPMENT_KMS_IMAGE,
    vmConfig: null,
  });
  for (const line of developmentBanner(evidence.variant, [evidence.root])) log.warn({}, line);
  return evidence;
}

/** 64 hex digits, white space around them allowed. The content is never repeated in an error. */
function readSeed(path: string): Uint8Array {
  return readOrThrow(
    () => readHex(readConfiguredText(path, 1024), 32),
    (reason) => new ConfigError('CONFIG_INVALID', `core.evidence.seed_file: ${path} ${reason}`),
  );
}
