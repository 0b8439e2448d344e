import type { DstackClient } from '../../../sdk/typescript/src/index.ts';
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import { askIdentity, isRefusal } from './ask-identity.ts';
import { keySource } from './describe.ts';

/** `dstack status`: whether the guest agent serves applications, which one, and whether that has its identity. */
export async function getStatus(agent: DstackClient, endpoint: string | undefined): Promise<CommandResult> {
  const { version, rev } = await agent.version();
  const { app_name: name, app_id: id, key_provider_info: provider, app_cert: certificate } = await agent.info();
  const { svid, failure, says } = await askIdentity(endpoint);
  const rows: readonly (readonly [string, string])[] = [
    ['guest agent', `serving, version ${version} (${rev})`],
    ['application', `${name} ${id}`],
    ['keys from', keySource(provider) || 'no KMS'],
    ['identity', says],
  ];
  return {
    text: table(rows),
    json: {
      serving: true,
      version,
      rev,
      app_id: id,
      app_name: name,
      certificate: certificate !== '',
      identity: svid && { spiffe_id: svid.spiffeId, expires_at: svid.expiresAt },
      ...(failure && { error: failure.message, code: failure.code }),
    },
    status: failure === null ? 0 : isRefusal(failure) ? 1 : 3,
  };
}
