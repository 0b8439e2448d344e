import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Site } from './site.ts';

const nft = async (...args: string[]): Promise<string> => (await promisify(execFile)('nft', args)).stdout;

/**
 * Drops connection attempts to an address, as a machine does that is switched off.
 * @returns counts the attempts so far. An attempt that sends its first packet again counts once
 */
export async function dropAttempts(site: Site, address: string): Promise<() => Promise<number>> {
  const table = `site${site.number}`;
  await nft(`table ip ${table} {
    set ports { type inet_service; flags dynamic; }
    chain input {
      type filter hook input priority 0;
      ip daddr ${address} tcp flags syn add @ports { tcp sport } drop
    }
  }`);
  return async () => {
    const listed = JSON.parse(await nft('--json', 'list', 'set', 'ip', table, 'ports')) as {
      nftables: { set?: { elem?: unknown[] } }[];
    };
    return listed.nftables.flatMap(({ set }) => set?.elem ?? []).length;
  };
}
