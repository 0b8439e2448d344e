import { expect, it } from 'vitest';
import { CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { verdictOn } from '../../support/verifier/verdicts.ts';

/** A verdict on a machine that has measured these events, each `name=payload in hex`. */
async function verdictAfter(platform: 'tdx' | 'gcp-tdx' | 'nitro-tpm', events: readonly string[]) {
  const { machine, ...code } = machineOn(platform);
  for (const [name = '', payload = ''] of events.map((event) => event.split('=')))
    await machine.emitEvent?.(name, Buffer.from(payload, 'hex'));
  return verdictOn(machine, { expected: { ...code, challenge: CHALLENGE }, accept: ['simulated'] });
}

it.each([
  [null, []],
  [0, ['app-epoch=00000000', 'system-ready']],
  [2 ** 32 - 2, ['app-epoch=fffffffe']],
  [null, ['system-ready', 'app-epoch=00000001']],
  [1, ['app-epoch=00000001', 'system-ready', 'app-epoch=02']],
  // This has the digest of the event `app-epoch` with the payload 413a0001.
  [0x41_3a_00_01, ['app-epoch:A=0001']],
])('measures the app epoch %s with the events %j', async (appEpoch, events) => {
  expect(await verdictAfter('tdx', events)).toMatchObject({ accepted: true, claims: { appEpoch } });
});

it.each(['gcp-tdx', 'nitro-tpm'] as const)('reads the app epoch on %s', async (platform) => {
  expect((await verdictAfter(platform, ['app-epoch=00000007'])).claims['appEpoch']).toBe(7);
});

it.each([['app-epoch='], ['app-epoch=000001'], ['app-epoch=0000000001'], ['app-epoch=00000001', 'app-epoch=00000001']])(
  'refuses evidence with %s %s',
  async (...events) => {
    expect((await verdictAfter('tdx', events)).refusal?.code).toBe('EVENT_LOG_MALFORMED');
  },
);
