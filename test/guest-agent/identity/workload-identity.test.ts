import { setImmediate as settled } from 'node:timers/promises';
import { expect, it } from 'vitest';
import type { PublishedBundle } from '../../../src/guest-agent/identity/svid-issuer.ts';
import { WorkloadIdentity } from '../../../src/guest-agent/identity/workload-identity.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { keys } from '../../support/kms/root-keys.ts';

const START = 1_800_000_000;

/** An identity on a simulated clock, whose KMS lists only the CA that signs, and whose files cannot be written. */
function simulate() {
  const kms = { rootEpoch: 0, away: false, issued: 0, ahead: 0 };
  const guest = { ahead: 0 };
  let now = 0;
  let alarm = { at: Infinity, ring: (): void => undefined };
  const bundle = async (): Promise<PublishedBundle> => {
    if (kms.away) throw new Error('away');
    const { rootEpoch } = kms;
    const authorities = [{ rootEpoch, certificate: Uint8Array.of(rootEpoch) }];
    return {
      trustDomain: 'td',
      authorities,
      rootEpoch,
      svidLifetime: 3600,
      timestamp: START + now + kms.ahead,
      challenge: Uint8Array.of(),
    };
  };
  const issue = async () => {
    const certificate = Uint8Array.of(++kms.issued);
    const time = START + now + kms.ahead;
    return {
      spiffeId: '',
      certificate,
      key: keys.rpcKey,
      notBefore: time - 60,
      notAfter: time + 3600,
      bundle: await bundle(),
    };
  };
  const sleep = (ms: number) => new Promise<void>((ring) => (alarm = { at: now + ms / 1000, ring }));
  const identity = new WorkloadIdentity({
    issuer: { bundle, issue },
    store: () => Promise.reject(new Error('disk full')),
    timing: { now: () => now * 1000, random: () => 0, sleep },
    clock: () => START + now + guest.ahead,
    log: SILENT,
  });
  const watch = (signal = new AbortController().signal): string[] => {
    const seen: string[] = [];
    (async () => {
      for await (const { svid, bundle: trusted } of identity.credentials(signal))
        seen.push(`${now}: leaf ${svid.certificate[0]}, CAs ${trusted.certificates.join(' ')}`);
      seen.push('ended');
    })().catch((error: Error) => seen.push(error.message));
    return seen;
  };
  const runUntil = async (end: number): Promise<void> => {
    for (await settled(); ; await settled()) {
      now = Math.min(alarm.at, end);
      if (alarm.at > end) return;
      alarm.ring();
    }
  };
  return { kms, guest, watch, runUntil };
}

it('asks only once somebody watches, and renews at half time for all watchers', async () => {
  const { kms, watch, runUntil } = simulate();
  await runUntil(0);
  expect(kms.issued).toBe(0);
  const leaving = new AbortController();
  const [stays, leaves] = [watch(), watch(leaving.signal)];
  await runUntil(10);
  leaving.abort();
  await runUntil(4000);
  expect(stays).toEqual(['0: leaf 1, CAs 0', '1800: leaf 2, CAs 0', '3600: leaf 3, CAs 0']);
  expect(leaves).toEqual(['0: leaf 1, CAs 0', 'ended']);
});

it('serves through an outage until expiry, never beyond, and recovers', async () => {
  const { kms, watch, runUntil } = simulate();
  const early = watch();
  await runUntil(10);
  kms.away = true;
  await runUntil(3599);
  const last = watch();
  await runUntil(3600);
  const late = watch();
  await runUntil(3660);
  expect([early, last, late]).toEqual([['0: leaf 1, CAs 0', 'away'], ['3599: leaf 1, CAs 0', 'away'], ['away']]);
  kms.away = false;
  await runUntil(3720);
  const again = watch();
  await runUntil(3720);
  expect(again).toEqual(['3720: leaf 2, CAs 0']);
});

it('trusts a new CA before it uses it, and the old one for one more lifetime', async () => {
  const { kms, watch, runUntil } = simulate();
  const seen = watch();
  await runUntil(70);
  kms.rootEpoch = 1;
  await runUntil(3800);
  expect(seen).toEqual([
    '0: leaf 1, CAs 0',
    '120: leaf 1, CAs 0 1',
    '240: leaf 2, CAs 0 1',
    '2040: leaf 3, CAs 0 1',
    '3720: leaf 3, CAs 1',
  ]);
});

it.each([6, -6])('keeps its SVID while the clock of the KMS is %i hours ahead for a moment', async (hours) => {
  const { kms, watch, runUntil } = simulate();
  const seen = watch();
  await runUntil(10);
  kms.ahead = hours * 3600;
  await runUntil(300);
  kms.ahead = 0;
  await runUntil(1000);
  expect(seen).toEqual(['0: leaf 1, CAs 0']);
});

it('replaces an SVID from a clock that stayed ahead as soon as that is right again, and has forgotten no CA', async () => {
  const { kms, watch, runUntil } = simulate();
  const seen = watch();
  await runUntil(10);
  kms.rootEpoch = 1;
  await runUntil(190);
  kms.ahead = 6 * 3600;
  await runUntil(545);
  kms.ahead = 0;
  await runUntil(700);
  expect(seen.slice(2)).toEqual(['180: leaf 2, CAs 0 1', '543: leaf 3, CAs 1', '603: leaf 4, CAs 0 1']);
});

it.each([
  [false, '11: leaf 2, CAs 0'],
  [true, 'away'],
])('hands out no SVID that expired during a pause of the machine (KMS away: %s)', async (away, expected) => {
  const { kms, guest, watch, runUntil } = simulate();
  watch();
  await runUntil(10);
  Object.assign(kms, { away, ahead: 9 * 3600 });
  guest.ahead = 9 * 3600;
  const after = watch();
  await runUntil(12);
  expect(after).toEqual([expected]);
});

it('goes on serving when only the clock of the guest jumps', async () => {
  const { guest, watch, runUntil } = simulate();
  const seen = watch();
  for (const [at, ahead] of [9, -9, 0].entries()) {
    await runUntil(10 * (at + 1));
    guest.ahead = ahead * 3600;
  }
  await runUntil(100);
  expect(seen).toEqual(['0: leaf 1, CAs 0', '11: leaf 2, CAs 0', '31: leaf 3, CAs 0']);
});
