import type { RemovedSetting } from '../../lib/config/unsupported.js';

/** What the KMS refuses by name. CHANGELOG.md has the same steps. */
export const REMOVED_KMS_SETTINGS: readonly RemovedSetting[] = [];
