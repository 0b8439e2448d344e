import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { joinAnyKms } from '../../src/onboard/join.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { completedConfig } from '../support/kms/completed-config.ts';
import { KmsClientError } from '../../src/lib/errors/kms-client-error.ts';
import type { JoinRequest, MadeKeys } from '../../src/onboard/onboarding.ts';
import { fakeTiming } from '../support/fake-timing.ts';

const URLS = ['https://a.example', 'https://b.example'];
const config = completedConfig(
  {
    core: { join: URLS, expected_root: `02${'ab'.repeat(32)}`, onboard: { auto_bootstrap_domain: 'kms.example' } },
  },
  'test configuration',
);

/** Refuses `refusals` times, then joins. */
function onboardingAfter(refusals: number): Parameters<typeof joinAnyKms>[0] & { readonly asked: string[] } {
  const asked: string[] = [];
  let made: MadeKeys | null = null;
  return {
    asked,
    get made() {
      return made;
    },
    async join({ sourceUrl, domain }) {
      asked.push(sourceUrl);
      if (asked.length <= refusals) throw new KmsClientError('KMS_UNREACHABLE', 'away');
      made = { domain, k256PublicKey: new Uint8Array(33), info: null };
      return made.k256PublicKey;
    },
  };
}

it('asks every KMS in turn, waits longer after each round, and stops when it has keys', async () => {
  const onboarding = onboardingAfter(13);
  const timing = fakeTiming();
  const warnings: string[] = [];
  const log = { ...SILENT, warn: (_fields: object, text: string) => void warnings.push(text) };
  await joinAnyKms(onboarding, config, { log, signal: new AbortController().signal, timing });
  expect(onboarding.asked).toEqual(Array.from({ length: 14 }, (_, i) => URLS[i % 2]));
  expect(timing.slept.map((ms) => Math.round(ms / 1000))).toEqual([2, 4, 8, 16, 32, 60]);
  expect(warnings).toHaveLength(13);
  expect(warnings[0]).toBe('cannot join https://a.example: away');
});

it('presents the launch ticket in the file, as soon as it is there', async () => {
  const joinTicketFile = join(mkdtempSync(join(tmpdir(), 'ticket-')), 'ticket');
  const tickets: unknown[] = [];
  const onboarding = {
    made: null as MadeKeys | null,
    async join({ domain, launchTicket }: JoinRequest) {
      tickets.push(launchTicket);
      this.made = { domain, k256PublicKey: new Uint8Array(33), info: null };
      return this.made.k256PublicKey;
    },
  };
  const timing = fakeTiming();
  const sleep = async (): Promise<void> => writeFileSync(joinTicketFile, 'a ticket\n');
  const options = { log: SILENT, signal: new AbortController().signal, timing: { ...timing, sleep } };
  await joinAnyKms(onboarding, { ...config, joinTicketFile }, options);
  expect(tickets).toEqual(['a ticket']);
});

it('gives up when the process stops', async () => {
  const stopped = new AbortController();
  const onboarding = onboardingAfter(Infinity);
  const sleep = async (): Promise<void> => stopped.abort();
  await joinAnyKms(onboarding, config, { log: SILENT, signal: stopped.signal, timing: { ...fakeTiming(), sleep } });
  expect(onboarding.asked).toEqual(URLS);
});
