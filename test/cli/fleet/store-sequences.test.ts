// A seeded sequence of requests with the policy in PostgreSQL (docs/design/testing.md). FLEET_SEED plays another one.
import { it, onTestFinished } from 'vitest';
import { PostgresServer } from '../../../bench/postgres-server.ts';
import { loadPolicy } from '../../../src/cli/policy/edit.ts';
import { Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { Player } from '../../support/fleet/requests/player.ts';
import { Workloads } from '../../support/fleet/workloads.ts';
import { policyCommand } from '../../support/policy-database.ts';
import { requirePostgres } from '../../support/postgres.ts';

const SEED = Number(process.env['FLEET_SEED'] ?? 2);
const nothing = async (): Promise<void> => {};

it(
  `seed ${SEED} keeps the invariants, and its waits lead to a fleet at rest`,
  { timeout: 900_000 },
  async (context) => {
    requirePostgres(context);
    const server = await PostgresServer.start();
    onTestFinished(() => server.remove());
    const practice = await startPractice({ url: server.url() });
    onTestFinished(() => practice.close());
    const operator = new Operator(practice);
    const workloads = new Workloads(operator);
    operator.edit(/^identity\..*/m, '');
    practice.addReplicas('a', 'b');
    workloads.add('web');
    await policyCommand('import policy.json', { cwd: practice.directory }, 0);
    for (const name of ['a', 'b']) {
      await operator.run('apply', 4);
      await practice.deploy(name);
    }
    await operator.run('apply');
    const world = {
      operator,
      workloads,
      kmss: async () => (await loadPolicy(server.url())).review().parts.kms?.mrAggregated ?? [],
      // A store has neither signers nor a delay.
      offered: () => [],
      importFile: nothing,
      cancel: nothing,
      passDelay: nothing,
      hasDelay: async () => true,
      lastStepOfLeak: 'rotate --leaked --revoke',
    };
    await new Player(world, SEED).play();
  },
);
