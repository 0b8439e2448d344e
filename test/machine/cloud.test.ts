// The part of the cloud guides that CI runs. `npm test -- cloud` has their other procedures.
import { createHash } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Operator } from '../support/cloud-guide/operator.js';
import { CHECKOUT } from '../support/machine/laptop.js';

let operator: Operator;
beforeAll(async () => void (operator = await Operator.start()));
afterAll(() => operator.cloud.stop());

it('the guide leads from an empty project to a key in a workload and in an enclave', async () => {
  const { web } = (await operator.setUp('epochs')) as { web: { key: string } };
  const shown = await operator.run(
    'curl -sS --retry 30 --retry-delay 1 --retry-all-errors http://web.example.com:8080',
  );
  expect(shown.split('\n').at(-1)).toBe(createHash('sha256').update(web.key).digest('hex'));
});

it("an enclave's image has what its start script needs, and holds the application back without keys", async () => {
  const builder = await operator.cloud.terminal(CHECKOUT);
  await builder.follow('docs/guides/aws.md', { to: 'A site in a Nitro Enclave' });
  // `agent.toml` is not filled in, so the agent ends.
  const started = await builder.run('docker run --rm my-enclave /usr/bin/start-with-agent echo started 2>&1; true');
  expect(started).toContain('key_provider_id');
  expect(started).not.toMatch(/started|No such file/);
});
