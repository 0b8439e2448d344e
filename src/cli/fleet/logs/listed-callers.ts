// If the saved copy of an audit log has a gap, callers.json beside it keeps the callers that the replica itself lists.
// The replica does not sign that list. The list can therefore block a version, but it never fills the gap.
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { factSchema, LogFacts } from '../../../kms/audit/log-facts.ts';
import type { AdminCall } from '../../shared/admin/admin-client.ts';
import { listedCallers, saveListedCallers } from '../folder/logs.ts';
import { SLOW_CALL_MS } from '../state/main-port.ts';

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
  await saveListedCallers(folder, facts.all);
}
