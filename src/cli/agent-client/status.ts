import type { DstackClient } from '../../../sdk/typescript/src/index.js';
import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import { certificateEnd, keySource } from './describe.js';

/** `dstack status`: whether the guest agent serves applications, and which one. */
export async function getStatus(agent: DstackClient): Promise<CommandResult> {
  const { version, rev } = await agent.version();
  const { app_name: name, app_id: id, key_provider_info: provider, app_cert: certificate } = await agent.info();
  const rows: readonly (readonly [string, string])[] = [
    ['guest agent', `serving, version ${version} (${rev})`],
    ['application', `${name} ${id}`],
    ['keys from', keySource(provider) || 'no KMS'],
    ['certificate', certificate === '' ? 'not issued yet' : `until ${certificateEnd(certificate)}`],
  ];
  return {
    text: table(rows),
    json: { serving: true, version, rev, app_id: id, app_name: name, certificate: certificate !== '' },
  };
}
