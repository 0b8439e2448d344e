import { agentChecks } from './agent-checks.js';
import type { System } from './bring-up.js';
import { runChecks } from './checks.js';
import { kmsChecks } from './kms-checks.js';
import { sessionChecks } from './session-checks.js';
import type { Workspace } from './workspace.js';

/** Exercises every documented call, with a line for each check. @throws CheckFailed for the first that fails */
export async function exercise(system: System, workspace: Workspace, say: (line: string) => void): Promise<void> {
  let held = 0;
  for (const part of [agentChecks(system, workspace), kmsChecks(system), sessionChecks(system, workspace)]) {
    try {
      held += await runChecks(part.checks, say);
    } finally {
      await part.close();
    }
  }
  say(`${held} checks held`);
}
