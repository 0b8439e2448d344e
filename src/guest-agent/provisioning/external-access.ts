import type { AgentConfig } from '../config/agent-config.ts';
import { type ExternalAccess, parseHostAccess } from '../config/external-access-config.ts';
import { isEd25519PublicKey } from '../../lib/crypto/ed25519.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import type { SysConfig } from '../../client/sys-config.ts';
import type { Log } from '../../lib/log/log.ts';

/** Everybody needs a token of the application. */
const CLOSED: ExternalAccess = { anonymousScopes: [], issuers: [] };

/**
 * Who may ask the external listener: as the agent's own configuration says, otherwise as the host says; null for
 * everybody. The host can open nothing that the compose file closes. Rules of the host that this agent does not
 * understand, perhaps those of a later release, close the listener; the application keeps its keys.
 * @throws ConfigError CONFIG_INVALID for a key of the agent's own configuration that is none
 */
export function externalAccess(
  { external }: AgentConfig,
  { guestAgentApi }: SysConfig,
  log: Log,
): ExternalAccess | null {
  const own = external?.access ?? null;
  if (own !== null) return checked(own);
  if (guestAgentApi === null) return null;
  try {
    return checked(parseHostAccess(guestAgentApi));
  } catch (error) {
    log.warn(
      { error: messageChain(error) },
      'the external listener is closed: the rules of the host are not understood',
    );
    return CLOSED;
  }
}

function checked(access: ExternalAccess): ExternalAccess {
  for (const { name, publicKeys } of access.issuers) {
    if (!publicKeys.every(isEd25519PublicKey))
      throw new ConfigError('CONFIG_INVALID', `external_issuers: a key of ${name} is no Ed25519 public key`);
  }
  return access;
}
