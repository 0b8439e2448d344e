import { allowedNames } from '../../../../lib/crypto/sealed-env/allowed-envs.ts';
import { type Table, textsOf } from '../tree.ts';

import { agentServiceWarnings } from './agent-service.ts';
import type { Application, Finding, UnmeasuredCode } from './application.ts';
import { clearSecretWarnings } from './clear-secrets.ts';
import { configWarnings } from './configs.ts';
import { foreignCodeWarnings } from './foreign-code.ts';
import { imageWarnings } from './images.ts';
import { newerKeyWarnings } from './newer-keys.ts';
import { pathWarnings } from './paths.ts';
import { sealableWarnings } from './sealable.ts';
import { unusedRuleWarnings } from './unused-rules.ts';

const KINDS: readonly ((application: Application) => Iterable<Finding>)[] = [
  imageWarnings,
  sealableWarnings,
  foreignCodeWarnings,
  unusedRuleWarnings,
  clearSecretWarnings,
  configWarnings,
  pathWarnings,
  agentServiceWarnings,
  newerKeyWarnings,
];
const MAX_OF_A_KIND = 25;

type Compose = Pick<Application, 'document' | 'services' | 'variables'>;

/**
 * What the compose hash does not fix, and what will not work on a machine (docs/reference/application-settings.md).
 * @param members of `app-compose.json`
 */
export function warningsOf(compose: Compose, members: Table): string[] {
  return findingsOf(compose, members).flatMap((ofKind) => {
    const all = ofKind.filter((finding) => typeof finding === 'string');
    const more = all.length - MAX_OF_A_KIND;
    return more > 0 ? [...all.slice(0, MAX_OF_A_KIND), `and ${more} more of that kind`] : all;
  });
}

/** Lists the places at which those warnings are certain, and are about code. A place may have several causes. */
export function unmeasuredCodeOf(compose: Compose, members: Table): UnmeasuredCode[] {
  return findingsOf(compose, members).flatMap((ofKind) => ofKind.filter((finding) => typeof finding !== 'string'));
}

function findingsOf({ document, services, variables }: Compose, members: Table): Finding[][] {
  const entries = textsOf(members['allowed_envs']);
  const scripts = ['init_script', 'pre_launch_script'].flatMap((key) =>
    textsOf(members[key]).map((text) => [key, text] as const),
  );
  const application: Application = {
    document,
    services,
    variables,
    allowed: new Set(allowedNames(entries)),
    entries,
    script: scripts.map(([, text]) => text).join('\n'),
    scripts,
    keyProvider: String(members['key_provider']),
    isPublic: members['public_tcbinfo'] !== false,
  };
  return KINDS.map((kind) => [...kind(application)]);
}
