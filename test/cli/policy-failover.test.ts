// The oracle is the keys that a KMS releases, while its database is restored or fails over.
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { hex } from '../../src/lib/encoding/hex.ts';
import { hasSeen, KEPT, numberedKms, REVOKED, served, SETTLED } from '../support/kms/numbered-policy.ts';
import { instanceOf, policyCommand, version } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';
import { tcpBalancer } from '../support/tcp-balancer.ts';

vi.setConfig({ testTimeout: 180_000 });
const REVOCATION = `revoke --app-id ${hex(REVOKED.appId)}`;
const another = (number: number): string => `allow --app-id ${hex(KEPT.appId)} --compose-hash ${version(number)}`;

it('further edits do not hide a restore from a KMS, and one command ends its refusal', async (context) => {
  const server = await postgres(context);
  const policy = (words: string, expected = 0) => policyCommand(`${words} --policy ${server.url()}`, {}, expected);
  const { kms, file, service } = await numberedKms('service');
  await policy(`import ${file}`);
  await service?.restart(server.url());
  expect(await served(kms), 'the move from the file needs no change of the KMS').toEqual([true, true]);
  const snapshot = server.dump();
  await policy(REVOCATION);
  await hasSeen(kms, 2);

  server.sql(snapshot);
  expect(await served(kms)).toEqual([false, false]);
  expect(await (await fetch(`${service?.url}/health`)).json()).toMatchObject({ concerns: ['went-back'] });
  for (const number of [2, 3, 4]) {
    await service?.restart(server.url());
    await policy(another(number));
    expect(await served(kms), `under another revision ${number}`).toEqual([false, false]);
  }
  await kms.kill();
  const starting = kms.start();
  await expect.poll(async () => (await kms.complaints()).join(), SETTLED).toContain('renumber --after 2');
  await policy(REVOCATION);
  await policy('renumber --after 1');
  expect(await served(kms)).toEqual([false, false]);
  await policy('renumber --after 2');
  expect(await policy('history')).toMatch(/^revision 7 .*\n {2}gives up the lost revisions up to 2\n/);
  await starting;
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
});

it('an export with the lost revisions mends a restored database', async (context) => {
  const server = await postgres(context);
  const policy = (words: string, expected = 0) => policyCommand(`${words} --policy ${server.url()}`, {}, expected);
  const { kms, file, service } = await numberedKms('service');
  await policy(`import ${file}`);
  await service?.restart(server.url());
  const snapshot = server.dump();
  await policy(REVOCATION);
  await hasSeen(kms, 2);
  await policy(`export --output ${file}`);
  server.sql(snapshot);
  expect(await policy(`import ${file}`, 1)).toContain('--replace 1');
  await policy(`import ${file} --replace 1`);
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
});

it('a move between the stores does not hide a lost revision', async (context) => {
  const server = await postgres(context);
  const policy = (words: string, place = server.url()) => policyCommand(`${words} --policy ${place}`);
  const { kms, file, service } = await numberedKms('service');
  const snapshot = kms.policy;
  await policy(REVOCATION, file);
  await hasSeen(kms, 2);
  kms.policy = snapshot;
  for (const number of [2, 3]) await policy(another(number), file);
  await policy(`import ${file}`);
  await service?.restart(server.url());
  expect(await served(kms)).toEqual([false, false]);
  await policy(another(4));
  await policy(`export --output ${file}`);
  await service?.restart(file);
  expect(await served(kms)).toEqual([false, false]);
  await policy(REVOCATION);
  await policy('renumber --after 2');
  await service?.restart(server.url());
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
});

it('an instance is killed, and then the primary: no wrong key, and service resumes without a restart', async (context) => {
  const primary = await postgres(context);
  const standby = await primary.synchronousStandby();
  onTestFinished(() => standby.remove());
  const url = `postgresql://postgres@127.0.0.1:${standby.port},127.0.0.1:${primary.port}/policy`;
  const policy = (words: string, expected = 0, env = {}) =>
    policyCommand(`${words} --policy ${url}`, { env }, expected);
  const { kms, file } = await numberedKms('service');
  await policy(`import ${file}`);
  const [first, second, atStandby] = [await instanceOf(url), await instanceOf(url), await instanceOf(standby.url())];
  expect(await atStandby.decide(version(0))).toBe(503);
  expect(atStandby.log()).toContain('it is a standby');
  // This balancer checks no health, so it goes on trying the killed instance.
  const balancer = await tcpBalancer((connection) => (connection % 2 === 0 ? first : second).port);
  kms.core = { auth_api: { type: 'webhook', webhook: { url: balancer } } };
  await kms.start();
  await expect.poll(() => served(kms), SETTLED).toEqual([true, true]);
  await policy(REVOCATION, 0, { PGOPTIONS: '-c synchronous_commit=off' });

  const state = { isDone: false, calls: 0, wrongKeys: 0 };
  const thief = (async () => {
    for (; !state.isDone; state.calls++, await delay(20)) if ((await served(kms))[1]) state.wrongKeys++;
  })();
  await first.kill();
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
  await primary.kill();
  expect(await served(kms)).toEqual([false, false]);
  expect(await second.health()).toMatchObject({ concerns: ['database'] });
  await policy(another(1), 3);
  standby.promote();
  await expect.poll(() => served(kms), SETTLED).toEqual([true, false]);
  await policy(another(1));
  await hasSeen(kms, 3);
  state.isDone = true;
  await thief;
  expect(state.calls).toBeGreaterThan(0);
  expect(state.wrongKeys).toBe(0);
});

it('an edit that no standby has confirmed does not exit with 0, and decides nothing', async (context) => {
  const primary = await postgres(context);
  const standby = await primary.synchronousStandby();
  const { file } = await numberedKms('own file');
  await policyCommand(`import ${file} --policy ${primary.url()}`);
  await standby.remove();
  const env = { PGOPTIONS: '-c synchronous_commit=off' };
  const editing = policyCommand(`${REVOCATION} --policy ${primary.url()}`, { env }, 3);
  const waiting = `FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
  await expect.poll(() => primary.sql(`SELECT count(*) ${waiting}`), SETTLED).toBe('1');
  expect(primary.sql('SELECT max(revision) FROM dstack_policy')).toBe('1');
  primary.sql(`SELECT pg_cancel_backend(pid) ${waiting}`);
  expect(await editing).toContain('may or may not be stored');
});
