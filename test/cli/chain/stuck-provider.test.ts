// The commands behind three providers, of which one has missed the last change.
import { expect, it, onTestFinished, vi } from 'vitest';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, COMPOSE, filled } from '../../support/chain/machines.ts';
import { distant, inventing, stuckAt } from '../../support/chain/providers.ts';
import { type Behaviour, forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { startRegistered } from '../../support/cli/registered-machine.ts';
import { refusedWith } from '../../support/refused-with.ts';

vi.setConfig({ testTimeout: 60_000 });
const down: Behaviour = async () => 502;

async function urlsOf(...behaviours: Behaviour[]): Promise<string[]> {
  const proxies = await Promise.all(behaviours.map(startProxy));
  onTestFinished(() => proxies.forEach((proxy) => proxy.stop()));
  return proxies.map(({ url }) => url);
}

/** A provider that stays at the present block. */
async function heldNow(honest: ReturnType<typeof forwardTo>): Promise<Behaviour> {
  const block = Number((await honest({ method: 'eth_blockNumber', params: [] })).result);
  return stuckAt(honest, block, block);
}

it('`dstack chain revoke` reports no absence from a block that a provider knows to be old', async () => {
  const { run, propose, chain } = await startGoverned();
  const honest = forwardTo(chain.url);
  const [stuck, held] = [await heldNow(honest), Number(await chain.rpc('eth_blockNumber'))];
  const version = { appId: APP_ID, composeHash: [filled(2)] };
  await propose('register', version, 'mistake');

  for (const providers of [
    [honest, stuck, distant(honest, 350)],
    [inventing(stuck), honest, honest],
  ])
    expect((await run('revoke', { ...version, rpcUrl: await urlsOf(...providers) })).roles).toEqual(['cancel']);

  const rpcUrl = await urlsOf(honest, stuck, down);
  const [ahead, behind] = rpcUrl.map((url) => new URL(url).origin);
  const block = Number(await chain.rpc('eth_blockNumber'));
  await expect(run('revoke', { ...version, rpcUrl })).rejects.toEqual(
    refusedWith('UNAVAILABLE', `${behind} is at block ${held}, behind ${ahead} at block ${block}; http`),
  );
});

it('no command is content while one provider shows a later block than two that are stuck', async () => {
  const { run, propose, complete, chain } = await startGoverned();
  const honest = forwardTo(chain.url);
  const version = { appId: APP_ID, composeHash: [filled(2)] };
  await complete('register', version);
  await complete('revoke', version, 'end');
  const stuck = await heldNow(honest);
  await propose('register', version, 'mistake');
  const rpcUrl = await urlsOf(honest, stuck, stuck);
  const withInventor = await urlsOf(inventing(stuck), stuck, stuck);
  const [absent, listed, check, invented] = await Promise.all([
    run('revoke', { ...version, rpcUrl }),
    run('revoke', { appId: APP_ID, composeHash: [COMPOSE], rpcUrl }),
    run('check', { rpcUrl }),
    run('revoke', { ...version, rpcUrl: withInventor }),
  ]);
  expect(absent).toMatchObject({
    status: 3,
    done: false,
    output: expect.stringContaining('but a quorum only at block'),
  });
  expect(listed).toMatchObject({ status: 0, roles: ['schedule', 'execute'] });
  expect(check).toMatchObject({ status: 3, allowedIsComplete: false, waitingIsComplete: false });
  expect(invented).toMatchObject({ status: 0, done: true });
});

it('a command does not wait out the rate limit of a provider that it does not need', async () => {
  const { run, chain } = await startGoverned();
  const honest = forwardTo(chain.url);
  const started = performance.now();
  const { status, output } = await run('check', { rpcUrl: await urlsOf(honest, honest, async () => 429) });
  expect([status, output]).toEqual([0, expect.stringMatching(/no vote from .*limits the request rate/)]);
  expect(performance.now() - started).toBeLessThan(30_000);
});

it('a command waits for a provider that gets the newest block a moment later', async () => {
  const { run, propose, chain } = await startGoverned();
  const honest = forwardTo(chain.url);
  const stuck = await heldNow(honest);
  const version = { appId: APP_ID, composeHash: [filled(2)] };
  await propose('register', version, 'mistake');
  let requests = 0;
  const late: Behaviour = (request) => (requests++ < 4 ? stuck : honest)(request);
  expect((await run('revoke', { ...version, rpcUrl: await urlsOf(honest, late, down) })).roles).toEqual(['cancel']);
});

it('`dstack verify` accepts no revoked version, and lists no waiting changes from an old block', async () => {
  const { outcome, json, chain, appId, version } = await startRegistered();
  const honest = forwardTo(chain.url);
  const stuck = await heldNow(honest);
  await chain.rpc('anvil_mine', 1);
  expect((await json({ rpcUrl: await urlsOf(honest, stuck, down) })).contract).toMatchObject({
    waitingIsComplete: false,
    kms: { owner: { kind: 'unknown' } },
    gaps: [expect.stringMatching(/is at block \d+, behind/)],
  });

  await chain.send(appId, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, version);
  expect(await outcome({ rpcUrl: await urlsOf(honest, stuck, down) })).toMatch(/^3 .*differs from/);
  expect(await outcome({ rpcUrl: await urlsOf(honest, stuck, distant(honest, 100)) })).toMatch(
    /^1 REFUSED VERSION_NOT_REGISTERED/,
  );
});
