/** `dstack-node/client`: the KMS for programs in a TEE that have no guest agent (docs/guides/kms-client.md). */
export { DstackKms } from './dstack-kms.js';
export type { DstackKmsOptions } from './options.js';
export { sealEnv, type SealEnvOptions } from './seal-env.js';
export { parseDotenv } from '../lib/encoding/dotenv.js';
export { legacyText } from '../../sdk/typescript/src/secret.js';
export type { EpochOptions, KeyWithEpochs } from './key-epochs.js';
export { CollateralError } from '../lib/errors/collateral-error.js';
export { ConfigError } from '../lib/errors/config-error.js';
export { EvidenceSourceError } from '../lib/errors/evidence-source-error.js';
export { KmsClientError } from '../lib/errors/kms-client-error.js';
export { VerificationError } from '../lib/errors/verification-error.js';
