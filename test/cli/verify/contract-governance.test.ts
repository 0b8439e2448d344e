import { expect, it, onTestFinished } from 'vitest';
import { OWNER } from '../../../src/cli/dev/chain/development-chain.ts';
import { ZERO_HASH } from '../../../src/kms/policy/chain/abi.ts';
import { Governance } from '../../support/chain/governance.ts';
import { filled } from '../../support/chain/machines.ts';
import { forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { startRegistered } from '../../support/cli/registered-machine.ts';

const DELAY = 3600;
const having = (text: string): string => expect.stringContaining(text) as string;

it('names the owners, the shortest delay and each waiting change', async () => {
  const { json, run, chain, kms, appId } = await startRegistered();
  const account = { kind: 'account', address: OWNER };
  expect((await json()).contract).toMatchObject({
    kms: { address: kms, owner: account, pendingOwner: null },
    application: { address: appId, owner: account },
    delay: { seconds: 0, says: having('NONE') },
  });

  const governance = await Governance.deploy(chain.url, DELAY);
  const timelock = { kind: 'timelock', address: governance.timelock, delaySeconds: DELAY };
  await governance.takeOver(appId);
  expect((await json()).contract).toMatchObject({
    application: { owner: timelock },
    delay: { seconds: 0, says: having('or upgrade DstackKms. That BYPASSES the timelock of 3600 s') },
  });

  await governance.takeOver(kms);
  const safe = { kind: 'safe', address: governance.safe, threshold: 2 };
  expect((await json()).contract).toMatchObject({
    kms: { owner: { proposers: [safe], administrators: [], rolesAreComplete: true } },
    delay: { seconds: DELAY },
    waiting: [],
    waitingIsComplete: true,
  });

  await governance.schedule(appId, 'addComposeHashAtEpoch(uint256,bytes32)', 0n, filled(0xbb));
  await governance.schedule(kms, 'setGatewayAppId(string)', '\u001b[2J\nGENUINE');
  expect((await json()).contract).toMatchObject({ delay: { seconds: DELAY } });
  const handOver = await governance.schedule(kms, 'transferOwnership(address)', governance.safe);
  const { status, lines } = await run();
  expect(status).toBe(0);
  expect(lines).toContainEqual(having(`DstackKms  ${kms}, owned by ${governance.timelock} (a timelock of 3600 s)`));
  expect(lines).toContainEqual(having(`[proposer ${governance.safe} (a Safe with threshold 2); no administrator]`));
  expect(lines).toContainEqual(having(`- application ${appId}: allow compose hash ${filled(0xbb)}`));
  expect(lines).toContainEqual(having(String.raw`- DstackKms: name "\u001b[2J\nGENUINE" as the gateway`));
  expect(lines).toContainEqual(having(`- DstackKms: CHANGE THE OWNER`));
  expect(lines).toContainEqual(having('UNKNOWN: it is 3600 s now, but a waiting change may shorten that'));
  expect(lines.filter((line) => /waiting +operation 0x\w{64} can run from/.test(line))).toHaveLength(3);

  await governance.passDelay();
  await handOver();
  expect((await json()).contract).toMatchObject({
    kms: { owner: timelock, pendingOwner: { kind: 'safe', address: governance.safe, threshold: 2 } },
    delay: { seconds: 0, says: having('the pending owner of DstackKms') },
    waiting: [{ canRunNow: true }, { canRunNow: true }],
  });
});

it('does not call it nothing when events cannot be searched, and decides without them', async () => {
  const { json, run, chain, kms, appId } = await startRegistered();
  const governance = await Governance.deploy(chain.url, DELAY);
  await governance.takeOver(kms, appId);
  const honest = forwardTo(chain.url);
  const proxy = await startProxy(honest);
  onTestFinished(() => proxy.stop());
  for (const answer of [{ error: { code: -32_005, message: 'limit exceeded' } }, { result: [] }]) {
    proxy.behaviour = async (request) => (request.method === 'eth_getLogs' ? answer : honest(request));
    const { status, lines } = await run({ rpcUrl: [proxy.url] });
    expect(status).toBe(0);
    expect(lines.filter((line) => /^ *waiting/.test(line))).toEqual([having('UNKNOWN whether more is waiting')]);
    expect((await json({ rpcUrl: [proxy.url] })).contract).toMatchObject({
      waitingIsComplete: false,
      delay: { seconds: null },
    });
  }
});

it('tells an owner of unknown kind from none', async () => {
  const { json, chain, kms, appId } = await startRegistered();
  // The development contracts keep their owner in the first slot.
  const setOwner = (contract: string, word: string) => chain.rpc('anvil_setStorageAt', contract, ZERO_HASH, word);
  await setOwner(kms, ZERO_HASH);
  await setOwner(appId, `0x${kms.slice(2).padStart(64, '0')}`);
  expect((await json()).contract).toMatchObject({
    kms: { owner: { kind: 'nobody' } },
    application: { owner: { kind: 'contract', address: kms } },
    delay: { seconds: null, says: having('UNKNOWN') },
    waitingIsComplete: false,
  });
  await setOwner(appId, ZERO_HASH);
  expect((await json()).contract).toMatchObject({
    delay: { seconds: null, says: having('neither contract has an owner') },
    waitingIsComplete: true,
  });
});
