import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { tryPolicy } from '../../src/cli/kms/check/policy.ts';
import { listPolicy } from '../../src/cli/policy/command.ts';
import { loadPolicyFile } from '../../src/cli/policy/edit.ts';
import { completedConfig } from '../support/kms/completed-config.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { serving, withApp } from '../support/served-policy.ts';

const OTHER = 'ab'.repeat(20);
const SOUND = withApp({}) as { readonly apps: object };
const beside = (entry: object): object => ({
  ...SOUND,
  apps: { ...SOUND.apps, [OTHER]: { composeHashes: [NOBODY.composeHash], ...entry } },
});
const strictCheck = (path: string) => {
  const core = { insecure_skip_self_authorization: true, auth_api: { type: 'file', file: { path } } };
  return tryPolicy(completedConfig({ core }, 'test'));
};

/** The answers of a service that got the file while it ran, past its grace, and of one that started with it. */
async function bothWays(text: string) {
  let time = 0;
  const running = await serving(SOUND, { now: () => time });
  writeFileSync(running.policy, text);
  running.service.reload();
  time = 600_000;
  const answers = ({ ask }: typeof running): Promise<string[]> =>
    Promise.all([
      ask('/health'),
      ask('/'),
      ask('/file/app', NOBODY),
      ask('/file/app', { ...NOBODY, appId: OTHER }),
      ask('/file/kms', NOBODY),
    ]);
  const started = await serving(text);
  return { policy: started.policy, reloaded: await answers(running), started: await answers(started) };
}

it.each([
  [`apps.${OTHER}.allowAnyDevice`, beside({})],
  [`apps.${OTHER}.allowAnyDevice`, beside({ devices: [] })],
  [`apps.${OTHER}.launchTickets`, beside({ allowAnyDevice: true, launchTickets: null })],
  [`apps.${OTHER}: Unrecognized`, beside({ typo: 1 })],
  ['kms.allowAnyDevice', { ...SOUND, kms: { mrAggregated: [NOBODY.mrAggregated] } }],
])('start, reload, health and the checkers agree about %s (%#)', async (field, json) => {
  const { policy, reloaded, started } = await bothWays(JSON.stringify(json));
  expect(started).toEqual(reloaded);
  const [health, about, sound, ...others] = started.map((answer) => JSON.parse(answer.slice(4)));
  expect(health.status).toBe('mistake');
  expect(sound).toHaveProperty('allowed');
  for (const answer of others) expect(answer).not.toHaveProperty('allowed');
  expect(loadPolicyFile(policy).digest).toBe(about.policyDigest);
  expect(loadPolicyFile(policy).review().problems).toEqual([expect.stringContaining(field)]);
  expect(JSON.stringify((await listPolicy({ policy, json: true })).json)).toMatch(
    new RegExp(`"problems":\\["[^"]*${field}`),
  );
  expect(await strictCheck(policy)).toMatchObject({ status: 'failed', says: expect.stringContaining(field) });
});

it('finds nothing in a sound file, which has one digest', async () => {
  const { policy, started } = await bothWays(JSON.stringify(beside({ composeHashes: [] })));
  const [health, { policyDigest }] = started.map((answer) => JSON.parse(answer.slice(4)));
  expect(health.status).toBe('ok');
  expect(loadPolicyFile(policy).digest).toBe(policyDigest);
  expect(await listPolicy({ policy, json: true })).toMatchObject({ status: 0, warnings: [] });
  expect(await strictCheck(policy)).toMatchObject({ status: 'ok' });
});

it('starts with an unusable part, and decides the rest as a running service does', async () => {
  const { reloaded, started } = await bothWays(JSON.stringify({ ...SOUND, kms: { typo: 1 } }));
  expect(started).toEqual(reloaded);
  expect(started.map((answer) => answer.slice(0, 3))).toEqual(['503', '200', '200', '200', '503']);
  expect(started[2]).toContain('"allowed"');
});

it('reports a key that is repeated with one value, as the checkers do, and still decides', async () => {
  const { policy, started } = await bothWays(JSON.stringify(SOUND).replace('{', '{"chainId":1,"chainId":1,'));
  expect(started[0]).toContain('"status":"mistake"');
  expect(started[2]).toContain('"allowed"');
  await expect(listPolicy({ policy, json: true })).rejects.toThrow('chainId');
  expect(await strictCheck(policy)).toMatchObject({ status: 'failed' });
});
