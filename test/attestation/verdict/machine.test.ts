import { expect, it } from 'vitest';
import { CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { rowOf, verdictOn } from '../../support/verifier/verdicts.ts';

/** A verdict on a machine that has measured these events, each `name=payload`. */
async function verdictAfter(events: readonly string[], ...accept: string[]) {
  const { machine, ...code } = machineOn('tdx');
  for (const [name = '', payload = ''] of events.map((event) => event.split('=')))
    await machine.emitEvent?.(name, Buffer.from(payload));
  return verdictOn(machine, {
    expected: { ...code, challenge: CHALLENGE },
    accept: ['simulated', ...accept],
  });
}

it.each([
  ['storage-encrypted=1', 'system-ready'],
  ['system-ready', 'storage-encrypted=0'],
])('does not warn of the disk after %s and %s', async (...events) => {
  expect((await verdictAfter(events)).summary).toBe(
    'SIMULATED, application and operating system as expected, connection not checked',
  );
});

it.each(['0', '', '10'])('accepts a boot with storage-encrypted = "%s" only by name', async (payload) => {
  const events = [`storage-encrypted=${payload}`, 'system-ready', 'storage-encrypted=1'];
  expect((await verdictAfter(events)).summary).toMatch(
    /^REFUSED WARNING_NOT_ACCEPTED: .*not encrypted.*"unencrypted-disk"/,
  );
  const verdict = await verdictAfter(events, 'unencrypted-disk');
  expect(verdict.summary).toBe(
    'SIMULATED, disk not encrypted, application and operating system as expected, connection not checked',
  );
  expect(verdict.checks).toContainEqual({ name: 'storage-encrypted', tier: 'warning', value: false, refusal: null });
  expect(rowOf(verdict, 'disk')).toMatch(/^warning: not encrypted/);
});
