// If the saved copy of an audit log has a gap, callers.json beside it keeps the callers that the replica itself lists.
// The replica does not sign that list. The list can therefore block a version or cause a warning, but it never fills
// the gap.
import { join } from 'node:path';
import { z } from 'zod';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { type Fact, factSchema, LogFacts } from '../../kms/audit/log-facts.js';
import type { AdminCall } from '../kms/admin-client.js';
import { SLOW_CALL_MS } from './main-port.js';
import { keepJson, readKeptJson } from './run.js';

const FILE = 'callers.json';
const schema = z.object({ callers: z.array(factSchema) });

/**
 * Reads the callers in this folder's callers.json. A damaged file counts as empty, since it must not hold up the
 * response to a leak. The gap is reported either way.
 */
export function listedCallers(folder: string): Fact<'caller'>[] {
  try {
    return readKeptJson(join(folder, FILE), schema)?.callers.filter((fact) => fact.kind === 'caller') ?? [];
  } catch {
    return [];
  }
}

/**
 * Asks a replica for its callers, and adds them to callers.json. The earlier entries stay, since the replica may have
 * lost its disk and no longer know them.
 */
export async function keepListedCallers(call: AdminCall, folder: string): Promise<void> {
  const { callers, extent } = await call(Admin.method.listApplications, {}, SLOW_CALL_MS);
  if (extent === 'none') throw new Error('it has not read its own log yet');
  const listed = callers
    .filter(({ composeHash }) => /^[0-9a-f]{64}$/.test(composeHash))
    .map((caller) => factSchema.parse({ ...caller, kind: 'caller', time: Number(caller.time) }));
  const facts = new LogFacts();
  for (const fact of [...listedCallers(folder), ...listed]) facts.add(fact);
  facts.trim();
  await keepJson(join(folder, FILE), { callers: facts.all });
}
