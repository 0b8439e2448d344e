/** `dstack-node/client`: the KMS for programs in a TEE that have no guest agent (docs/guides/kms-client.md). */
export { DstackKms } from './dstack-kms.ts';
export type { DstackKmsOptions } from './options.ts';
export { sealEnv, type SealEnvOptions } from './seal-env.ts';
export { parseDotenv } from '../lib/encoding/dotenv.ts';
export { legacyText } from '../../sdk/typescript/src/secret.ts';
export type { EpochOptions, KeyWithEpochs } from './key-epochs.ts';
export { CollateralError } from '../lib/errors/collateral-error.ts';
export { ConfigError } from '../lib/errors/config-error.ts';
export { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
export { KmsClientError } from '../lib/errors/kms-client-error.ts';
export { VerificationError } from '../lib/errors/verification-error.ts';
