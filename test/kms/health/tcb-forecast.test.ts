import { expect, it, onTestFinished } from 'vitest';
import { type AppraisalPolicy, STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { verifyAttestation } from '../../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { legacyAttestation } from '../../../src/attestation/ra-tls/legacy-evidence.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { TcbForecast } from '../../../src/kms/health/tcb-forecast.ts';
import { acceptanceOf } from '../../../src/verifier/collateral/collateral-source.ts';
import { earlyCollateral } from '../../../src/app/collateral-sources.ts';
import { DEVELOPMENT_MACHINE } from '../../../src/simulator/tdx/tdx-machine.ts';
import {
  collateral,
  level,
  NOW,
  pckCa,
  pckLeaf,
  PPID,
  quote,
  root,
  tcbInfo,
} from '../../support/attestation/mini-platform.ts';
import { pccsAnswer } from '../../support/attestation/pccs-answers.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { pem } from '../../support/mini-ca.ts';

const DAY = 86_400;
const dated = (day: string, more = {}): object => ({ ...level(more), tcbDate: `${day}T00:00:00Z` });
const withLevels = (...tcbLevels: object[]): QuoteCollateral => collateral({ tcb: tcbInfo({ tcbLevels }) });
const OLD = dated('2025-08-13', { status: 'OutOfDate', advisories: ['INTEL-SA-1'] });
const STANDARD = withLevels(dated('2025-08-13'));
const EARLY = withLevels(dated('2026-02-11', { pcesvn: 12 }), OLD);
const GRACE = { tcbGraceSeconds: 10 * DAY, acceptedAdvisoryIds: 'any' } as const;

/** A forecast on 2027-01-15 that has seen one host, and its PCCS. */
async function start(
  early: QuoteCollateral,
  policy: Partial<AppraisalPolicy> = {},
  standard = STANDARD,
  sent = quote(),
) {
  const getPckChain = async (): Promise<string> => pem(pckLeaf, pckCa);
  const world = { now: NOW, early: early as QuoteCollateral | null, requests: 0, warnings: [] as object[], text: '' };
  const clock = (): number => world.now;
  const pccs = await startFakeServer();
  pccs.respond = ({ url = '' }, response) => {
    world.requests++;
    const served = url.includes('update=early') ? world.early : standard;
    const answer =
      served === null ? null : pccsAnswer(served, url.replace('000102030405', hex(DEVELOPMENT_MACHINE.fmspc)));
    response.writeHead(answer?.status ?? 404, answer?.headers).end(answer?.body);
  };
  const forecast = new TcbForecast({
    early: {
      ...earlyCollateral({ urls: [pccs.url], accept: acceptanceOf({ root: root.der, clock, maxAgeSeconds: null }) }),
      getPckChain,
    },
    root: root.der,
    appraisal: { ...STRICT_POLICY, ...policy },
    clock,
    log: { warn: (fields: object, text: string) => void (world.warnings.push(fields), (world.text = text)) },
  });
  onTestFinished(() => [forecast, pccs].forEach((part) => part.close()));
  const verified = await verifyAttestation(legacyAttestation(sent, '[]'), {
    now: NOW,
    roots: { ...vendorRoots(), tdx: root.der },
    collateral: { getCollateral: async () => standard, getPckChain },
    cache: new VerifierCache(),
  });
  forecast.observe(verified, 'app');
  const after = async (seconds: number) => {
    world.now += seconds;
    await forecast.refresh();
    const [hosts, deadline] = forecast.metrics();
    return {
      state: hosts?.samples.find(({ value }) => value === 1)?.labels?.['state'],
      left: deadline?.samples[0]?.value,
    };
  };
  return { world, after, forecast, verified };
}

it.each([
  ['without a grace period', {}, '2027-02-11'],
  ['with one', GRACE, '2027-02-21'],
  ['with one that its advisories make useless', { tcbGraceSeconds: 10 * DAY }, '2027-02-11'],
])('a host that is up to date today is announced with the day of its refusal, %s', async (_, policy, refusedBy) => {
  const { world, after } = await start(EARLY, policy);
  expect(await after(0)).toEqual({ state: 'announced', left: Date.parse(refusedBy) / 1000 - NOW });
  expect(world.warnings).toEqual([
    { deviceId: hex(sha256(PPID)), status: 'OutOfDate', advisoryIds: ['INTEL-SA-1'], refusedBy },
  ]);
});

it.each<[string, string, QuoteCollateral, Partial<AppraisalPolicy>]>([
  ['has the announced update', 'current', withLevels(dated('2026-08-12')), {}],
  [
    'may be out of date',
    'current',
    EARLY,
    { acceptedTcbStatuses: ['UpToDate', 'OutOfDate'], acceptedAdvisoryIds: 'any' },
  ],
  ['will be revoked', 'announced', withLevels(dated('2026-08-12', { status: 'Revoked' })), {}],
  ['has a PCCS that ignores update=early', 'unknown', STANDARD, {}],
  ['has forged early collateral', 'unknown', { ...EARLY, tcbInfoSignature: STANDARD.tcbInfoSignature }, {}],
])('a host that %s is %s', async (_, state, early, policy) => {
  expect(await (await start(early, policy)).after(0)).toEqual({ state, left: undefined });
});

it('a grace period is counted down', async () => {
  const { after } = await start(EARLY, GRACE, withLevels(dated('2026-01-10', { pcesvn: 12 }), OLD));
  expect(await after(0)).toEqual({ state: 'grace', left: Date.parse('2027-01-20') / 1000 - NOW });
});

it('asks hourly, warns daily, keeps a warning through an outage, and forgets a retired host', async () => {
  const { world, after } = await start(EARLY);
  const seen = [];
  for (const seconds of [0, 3_599, 1, DAY])
    seen.push(await after(seconds).then(() => [world.requests, world.warnings.length]));
  expect(seen).toEqual([
    [4, 1],
    [4, 1],
    [8, 1],
    [12, 2],
  ]);
  world.early = null;
  expect((await after(DAY)).state).toBe('announced');
  expect((await after(90 * DAY)).state).toBeUndefined();
  // The clock was only ahead.
  expect((await after(-90 * DAY)).state).toBe('announced');
});

it('a host whose quotes carry no certificate is announced too', async () => {
  const sent = quote({ certification: { type: 3, data: new Uint8Array(404) } });
  expect(await (await start(EARLY, {}, STANDARD, sent)).after(0)).toMatchObject({ state: 'announced' });
});

it.each([
  [['app'], '[FIRMWARE_OLD_UNDER_APP]', false],
  [['kms', 'app'], 'another KMS has run on it, and an update of its firmware can lose that replica', false],
  [['self', 'kms', 'app'], 'this KMS runs on it, and an update of its firmware can lose that replica', true],
] as const)('says what an update costs on a host of %j', async (tenants, advice, isOwn) => {
  const { world, after, forecast, verified } = await start(EARLY);
  for (const tenant of tenants) forecast.observe(verified, tenant);
  await after(0);
  expect(world.text).toContain(advice);
  const detail = expect.stringContaining(`${hex(sha256(PPID))} will be refused by 2027-02-11: ${advice}`);
  expect(forecast.ownProblem()).toEqual(isOwn ? expect.objectContaining({ status: 'warning', detail }) : null);
});

it('advises no update of a host that is Google’s', async () => {
  const { after, forecast, verified } = await start(EARLY);
  forecast.observe({ ...verified, platform: { ...verified.platform, kind: 'gcp-tdx' } as never }, 'self');
  await after(0);
  expect(forecast.ownProblem()?.detail).toMatch(/2027-02-11: only Google can update it$/);
});
