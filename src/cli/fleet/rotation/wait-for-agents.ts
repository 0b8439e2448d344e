// Holds the activation of a root back until the agents can know its CA.
import { setTimeout as delay } from 'node:timers/promises';
import type { StoredLog } from '../../../kms/audit/log-pages.ts';
import { parseRecord } from '../../../kms/audit/segment.ts';
import { fetchPage } from '../../audit/remote-logs.ts';
import { withProgress } from '../../progress.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { timeOn } from './preparation.ts';
import type { Administered } from '../state/replicas.ts';
import type { Run } from '../run.ts';

/** Bytes at the end of an audit log that are searched for SVIDs. It is one page of Admin.ReadAuditLog. */
const TAIL_BYTES = 256 * 1024;

/**
 * Waits until every agent has read the new root's CA from the bundle, so that it accepts the first SVID of that root. An
 * agent reads it every minute, or every tenth of an SVID's lifetime (spec/identity.md section 3), and one read may fail.
 * @param heldSince the result of `noteHeld`
 */
export async function waitForAgents(
  { fleet, say }: Run,
  replicas: readonly Administered[],
  heldSince: number,
): Promise<void> {
  const lifetime = Math.max(...replicas.map((one) => svidLifetimeOn(fleet, one)));
  const neededMs = 2 * Math.min(60, lifetime / 10) * 1000;
  const leftMs = (): number => Math.min(neededMs, heldSince + neededMs - timeOn(replicas));
  if (leftMs() <= 0) return;
  const since = timeOn(replicas) - lifetime * 1000;
  const answers = replicas.map((one) => mayHaveIssuedSvid(one, since).catch(() => true));
  if (!(await Promise.all(answers)).includes(true)) return;
  const waitMs = Math.max(0, leftMs());
  say(`Waiting ${Math.ceil(waitMs / 1000)} seconds, until every agent knows the CA of the new root.`);
  await withProgress('Waiting for the agents', () => delay(waitMs));
}

/** In seconds. An adopted replica may have another one than fleet.toml. */
function svidLifetimeOn({ config }: FleetFile, { port }: Administered): number {
  const shown = port.status.sharedSettings.find(({ name }) => name === 'core.identity.svid_lifetime');
  return Number(shown?.value) || config.identity.svidLifetime;
}

/** False only if the ends of the replica's audit logs show that it has issued no X.509-SVID since that time. */
async function mayHaveIssuedSvid(replica: Administered, since: number): Promise<boolean> {
  const logs = replica.port.logs.logs;
  for (const log of logs) if (await mayShowSvid(replica, log, since)) return true;
  return logs.length === 0;
}

async function mayShowSvid(
  { port }: Administered,
  log: Pick<StoredLog, 'rootEpoch' | 'lastFile'>,
  since: number,
): Promise<boolean> {
  const { rootEpoch } = log;
  let left = TAIL_BYTES;
  for (let file = log.lastFile; file !== '';) {
    let page = await fetchPage(port.call, { rootEpoch, file });
    const offset = Math.max(0, page.size - left);
    if (offset > 0) page = await fetchPage(port.call, { rootEpoch, file, offset });
    for (const line of Buffer.from(page.data).toString().split('\n').toReversed()) {
      const record = parseRecord(line);
      if (Date.parse(String(record?.['time'])) < since) return false;
      if (record?.['release'] === 'IssueSvid') return true;
    }
    // Each file counts for at least a KiB, so that empty ones end the search too.
    left -= Math.max(page.size, 1024);
    if (left <= 0) return true;
    file = page.previousFile;
  }
  return false;
}
