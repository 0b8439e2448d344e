import { allowedNames } from '../../../../lib/crypto/sealed-env/allowed-envs.js';
import { listOf, type Table, textsOf } from '../../../../lib/compose/tree.js';

import type { Application } from './application.js';
import { clearSecretWarnings } from './clear-secrets.js';
import { configWarnings } from './configs.js';
import { imageWarnings } from './images.js';
import { newerKeyWarnings } from './newer-keys.js';
import { pathWarnings } from './paths.js';
import { sealableWarnings } from './sealable.js';
import { unusedRuleWarnings } from './unused-rules.js';

const KINDS = [
  imageWarnings,
  sealableWarnings,
  unusedRuleWarnings,
  clearSecretWarnings,
  configWarnings,
  pathWarnings,
  newerKeyWarnings,
];
const MAX_OF_A_KIND = 25;

/**
 * What the compose hash does not fix, and what will not work on a machine (docs/reference/application-settings.md).
 * @param members of `app-compose.json`
 */
export function warningsOf(
  { document, services }: Pick<Application, 'document' | 'services'>,
  members: Table,
): string[] {
  const entries = textsOf(members['allowed_envs']);
  const application: Application = {
    document,
    services,
    allowed: new Set(allowedNames(entries)),
    entries,
    script: [...listOf(members['init_script']), ...listOf(members['pre_launch_script'])].join('\n'),
    keyProvider: String(members['key_provider']),
    isPublic: members['public_tcbinfo'] !== false,
  };
  return KINDS.flatMap((kind) => {
    const all = [...kind(application)];
    const more = all.length - MAX_OF_A_KIND;
    return more > 0 ? [...all.slice(0, MAX_OF_A_KIND), `and ${more} more of that kind`] : all;
  });
}
