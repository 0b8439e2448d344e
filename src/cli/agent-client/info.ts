import type { DstackClient } from '../../../sdk/typescript/src/index.ts';
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import { keySource } from './describe.ts';

/** `dstack info`: what the guest agent says about the application and its machine. */
export async function getInfo(agent: DstackClient): Promise<CommandResult> {
  const info = await agent.info();
  const rows: readonly (readonly [string, string])[] = [
    ['application', info.app_name],
    ['application id', info.app_id],
    ['compose hash', info.compose_hash],
    ['instance id', info.instance_id],
    ['OS image', info.os_image_hash],
    ['aggregated measurement', info.mr_aggregated],
    ['keys from', keySource(info.key_provider_info)],
    ['cloud', [info.cloud_vendor, info.cloud_product].filter((name) => name !== '').join(' ')],
  ];
  return { text: table(rows.filter(([, value]) => value !== '')), json: info };
}
