import { agentChecks } from './agent-checks.ts';
import type { System } from './bring-up.ts';
import { type Keep, runChecks } from './checks.ts';
import type { Client } from './http.ts';
import { kmsChecks } from './kms-checks.ts';
import { sessionChecks } from './session-checks.ts';
import type { Workspace } from './workspace.ts';

/** Exercises every documented call, with a line for each check. @throws Error for the first that fails */
export async function exercise(system: System, workspace: Workspace, say: (line: string) => void): Promise<void> {
  const open: Pick<Client, 'close'>[] = [];
  const keep: Keep = (client) => (open.push(client), client);
  const checks = {
    ...agentChecks(system, workspace, keep),
    ...kmsChecks(system, keep),
    ...sessionChecks(system, workspace, keep),
  };
  await runChecks(checks, say).finally(() => Promise.all(open.map((client) => client.close())));
  say(`${Object.keys(checks).length} checks held`);
}
