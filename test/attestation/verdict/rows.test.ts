// What people read: each finding changes one row, and the summary names it.
import { describe, expect, it } from 'vitest';
import type { DeviceClaims } from '../../../src/attestation/gpu/claims.ts';
import { type Findings, firstRefusal } from '../../../src/attestation/verdict/check.ts';
import { gpuFacts } from '../../../src/attestation/verdict/gpu-facts.ts';
import { type GpuStatement, notProven } from '../../../src/attestation/verdict/gpu-statement.ts';
import { type Asked, rowsOf } from '../../../src/attestation/verdict/rows.ts';
import { isUndecided, summaryOf } from '../../../src/attestation/verdict/summary.ts';
import type { Check } from '../../../src/attestation/verdict/verdict.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { check, checksWith, failed } from '../../support/verifier/checks.ts';

type More = Partial<Findings> & { asked?: Asked };

function shown(changed: Check[], { asked = 'challenge', ...more }: More = {}) {
  const checks = checksWith(changed);
  const findings = { checks, details: {}, confirmed: null, simulated: false, gpus: [], claims: {}, ...more };
  const rows = rowsOf(findings, asked);
  return {
    lines: rows.map(({ name, result, detail }) => `${name} ${result}: ${detail}`),
    results: rows.map(({ name, result }) => `${name} ${result}`),
    summary: summaryOf({ ...findings, rows, refusal: firstRefusal(checks) }),
  };
}

/** The rows that a sound machine does not have. */
function news(changed: Check[], more?: More): string {
  const sound = shown([]).lines;
  return shown(changed, more)
    .lines.filter((line) => !sound.includes(line))
    .join('\n');
}

const BOTH = 'application and operating system as expected';
const NO_COMPOSE = check('compose-hash', 'none');
const OUTDATED = check('tcb-status', 'warning', 'OutOfDate');
const ADVISED = check('advisories', 'warning', ['SA-1', 'SA-2']);

it('a sound machine passes six rows', () => {
  expect(shown([])).toMatchObject({
    summary: `GENUINE, ${BOTH}`,
    lines: [
      'evidence passed: signed by Intel TDX',
      'firmware passed: up to date',
      'debug mode passed: off',
      'challenge passed: the evidence was made for this question',
      'application passed: compose file c0',
      'operating system passed: image 05',
    ],
  });
});

it.each([
  ['vendor-root', 'evidence'],
  ['revocation', 'revocation'],
  ['tcb-status', 'firmware'],
  ['advisories', 'firmware'],
  ['tcb-evaluation-number', 'firmware'],
  ['debug-disabled', 'debug mode'],
  ['page-removal-hidden', 'debug mode'],
  ['report-data', 'challenge'],
  ['binding', 'report data'],
  ['certificate', 'certificate'],
  ['connection', 'connection'],
  ['app-id', 'application'],
  ['compose-hash', 'application'],
  ['os-image-hash', 'operating system'],
  ['image-measured', 'operating system'],
  ['image-type', 'operating system'],
  ['storage-encrypted', 'disk'],
  ['mr-aggregated', 'measurement'],
  ['device-id', 'device'],
  ['kms-root', 'KMS'],
  ['gpus', 'GPUs'],
] as const)('a refusal of %s fails the row %s', (name, row) => {
  expect(news([failed(name)])).toBe(`${row} failed: why`);
  expect(shown([failed(name)]).summary).toBe('REFUSED DEBUG_MODE: why');
});

it.each<[RegExp, Check, string]>([
  [/^evidence passed: .*NitroTPM.*hypervisor$/, check('hardware', 'affirming', 'dstack-aws-nitro-tpm'), BOTH],
  [/^revocation passed: AMD has not/, check('revocation', 'affirming'), BOTH],
  [/^revocation not checked: no current/, check('revocation', 'none'), `${BOTH}, revocation not checked`],
  [/^firmware warning: OutOfDate$/, OUTDATED, `firmware OutOfDate, ${BOTH}`],
  [/^firmware not checked: .*no minimum/, check('tcb-status', 'none', ''), `${BOTH}, firmware not checked`],
  [/^firmware not checked: its vendor/, check('tcb-status', 'none'), `${BOTH}, firmware not checked`],
  [/^debug mode not checked/, check('debug-disabled', 'none'), `${BOTH}, debug mode not checked`],
  [/^challenge not checked: .*earlier$/, check('report-data', 'none'), `${BOTH}, challenge not checked`],
  [/^report data passed: of the key/, check('binding', 'affirming', 'key'), BOTH],
  [/^certificate passed: valid until then/, check('certificate', 'affirming', 'then'), BOTH],
  [/^certificate not checked/, check('certificate', 'warning'), `${BOTH}, certificate not checked`],
  [/^connection warning/, check('connection', 'warning', 'other-machine'), `the TLS key is another machine's, ${BOTH}`],
  [/^connection warning/, check('connection', 'warning', 'key-refused'), `evidence for the TLS key refused, ${BOTH}`],
  [/^application passed: id a0, compose file c0$/, check('app-id', 'affirming', 'a0'), BOTH],
  [/^application not checked/, NO_COMPOSE, 'operating system as expected, application not checked'],
  [
    /^operating system not checked/,
    check('os-image-hash', 'none'),
    'application as expected, operating system not checked',
  ],
  [/^operating system passed: image 05, for production$/, check('image-type', 'affirming'), BOTH],
  [
    /^operating system warning: image 05, a development image.*in$/,
    check('image-type', 'warning'),
    'operating system is a development image (the host can log in), application as expected',
  ],
  [
    /^operating system warning: image 05, with ACPI/,
    check('os-image-hash', 'warning', '05'),
    'operating system as expected but for unchecked ACPI tables, application as expected',
  ],
  [/^disk warning: not encrypted/, check('storage-encrypted', 'warning'), `disk not encrypted, ${BOTH}`],
  [
    /^device passed: de$/,
    check('device-id', 'affirming', 'de'),
    'application, operating system and device as expected',
  ],
  [/^device warning/, check('device-id', 'warning'), `device with a warning, ${BOTH}`],
  [
    /^KMS passed: root ending in 1{16}$/,
    check('kms-root', 'affirming', '0'.repeat(99) + '1'.repeat(16)),
    'application, operating system and KMS as expected',
  ],
  [/^GPUs passed: 2/, check('gpus', 'affirming', 2), 'application, operating system and GPUs as expected'],
  [/^GPUs not checked: .* 2; expect that number/, check('gpus', 'none', 2), `${BOTH}, GPUs not checked`],
  [
    /^other evidence not checked: at a, b$/,
    check('other-evidence', 'none', ['a', 'b']),
    `${BOTH}, other evidence not checked`,
  ],
  [/^time warning: judged at noon/, check('time', 'warning', 'noon'), `${BOTH}, judged at noon and not now`],
])('shows %s', (row, changed, summary) => {
  expect(news([changed]).split('\n')).toEqual([expect.stringMatching(row)]);
  expect(shown([changed]).summary).toBe(`GENUINE, ${summary}`);
});

it('never calls simulated evidence genuine', () => {
  const { lines, summary } = shown([check('vendor-root', 'warning')], { simulated: true });
  expect([lines[0], summary]).toEqual([expect.stringMatching(/^evidence warning: simulates/), `SIMULATED, ${BOTH}`]);
});

it('names the advisories of old firmware', () => {
  expect(news([OUTDATED, ADVISED])).toBe('firmware warning: OutOfDate, SA-1, SA-2');
  expect(news([OUTDATED, check('advisories', 'none')])).toBe('firmware warning: OutOfDate');
  expect(shown([OUTDATED, ADVISED]).summary).toContain('firmware OutOfDate (SA-1, SA-2),');
});

it('warns that an application id proves no code', () => {
  const changed = [NO_COMPOSE, check('app-id', 'affirming', 'a0')];
  expect(news(changed)).toMatch(/^application warning: id a0; /);
  expect(shown(changed).summary).toContain('that alone proves no code');
});

it.each([
  ['affirming', 'application passed'],
  ['none', 'application not checked'],
] as const)('an enclave whose image is %s has its %s', (tier, result) => {
  const enclave = check('hardware', 'affirming', 'dstack-nitro-enclave');
  expect(shown([enclave, NO_COMPOSE, check('os-image-hash', tier)]).results).toContain(result);
});

it('names unchecked code before all else that is unchecked', () => {
  expect(shown([check('report-data', 'none'), NO_COMPOSE, check('os-image-hash', 'none')]).summary).toBe(
    'GENUINE, application not checked, operating system not checked, challenge not checked',
  );
});

it("calls only the verifier's challenge a challenge, and says why there was none", () => {
  const missing = failed('report-data', 'why', 'EXPECTATION_MISSING');
  const details = { challenge: '404' };
  expect(news([], { asked: 'report data' })).toBe('report data passed: as expected');
  expect(news([], { asked: 'nothing', details })).toBe('challenge not checked: 404');
  expect(news([failed('report-data')], { asked: 'report data', details })).toBe('report data failed: why');
  expect(news([missing], { asked: 'report data', details })).toBe('challenge failed: why; 404');
  expect(news([missing], { asked: 'report data' })).toBe('challenge failed: why');
});

it('gives each reason once', () => {
  const expired = failed('certificate');
  expect(news([expired, { ...expired, name: 'binding' }])).toBe('certificate failed: why');
  expect(news([failed('tcb-status', 'a; c'), failed('advisories', 'b; c')])).toBe('firmware failed: a; c; b');
});

it('passes no row of evidence that is not genuine', () => {
  expect(shown([failed('hardware')]).results).toEqual([
    'evidence failed',
    'application not checked',
    'operating system not checked',
  ]);
});

it.each([
  [null, true],
  [Uint8Array.of(1), false],
])('collateral that is revoked by %j leaves the verdict undecided: %s', (revokedBy, expected) => {
  expect(isUndecided({ refusal: new CollateralError('COLLATERAL_REJECTED', '', { revokedBy }) })).toBe(expected);
});

describe('GPUs', () => {
  const gpu = (changed: object = {}, by: GpuStatement['claimed']['by'] = 'expected-code'): GpuStatement => {
    const named = { kind: 'gpu', chip: 'GH100', ueid: '7', driverVersion: '580', vbiosVersion: '96' };
    const sound = { measurements: { result: 'match', mismatched: [] as readonly number[] }, revocation: 'good' };
    return { proven: { ...named, ...sound, ...changed } as DeviceClaims, ...notProven(null, by) };
  };
  const DIFFERENT = { measurements: { result: 'tolerated', mismatched: [9] } };
  const WARNED = check('gpus', 'warning', 2);
  const facts = (one: GpuStatement) => Object.fromEntries(gpuFacts([one]));

  it('say what is doubtful about any one of them', () => {
    const row = (second: GpuStatement): string => news([WARNED], { gpus: [gpu(), second] });
    expect(row(gpu({}, 'unknown-code'))).toMatch(/^GPUs warning: 2 genuine ones, but only code .* this machine$/);
    for (const changed of [DIFFERENT, { revocation: 'on-hold' }]) expect(row(gpu(changed))).toMatch(/but they deviate/);
  });

  it('alone pass no row of a machine', () => {
    const alone = [check('hardware', 'none'), WARNED];
    expect(shown(alone, { claims: { kind: 'gpu-bundle' }, details: { gpus: 'two' } })).toMatchObject({
      lines: ['GPUs warning: two'],
      summary: 'GENUINE GPUs, no machine or application checked, GPUs not fully proven',
    });
    expect(shown([...alone, check('vendor-root', 'warning')]).results).toEqual(['evidence warning', 'GPUs warning']);
    expect(shown([...alone, failed('compose-hash')]).results).toEqual(['application failed', 'GPUs warning']);
  });

  it('are listed with what is proven, tolerated and only claimed', () => {
    expect(gpuFacts([])).toEqual([]);
    expect(facts(gpu())).toEqual({
      GPU: 'GH100 7, driver 580, VBIOS 96',
      proven: expect.stringContaining('NVIDIA made them'),
      claimed: expect.stringMatching(/^The application .* asked them itself$/),
      unproven: expect.stringContaining('confidential mode'),
    });
    expect(facts(gpu({ kind: 'switch', driverVersion: null }))['switch']).toBe('GH100 7, VBIOS 96');
    expect(facts(gpu(DIFFERENT))['except']).toBe('measurement 9 differs');
    expect(facts(gpu({ revocation: 'on-hold' }))['except']).toContain('on hold');
    expect(facts(gpu({}, 'unknown-code'))['claimed']).toMatch(/^Code that you did not name/);
    const claimed = { ...gpu().claimed, confidentialComputing: 'on' } as const;
    expect(facts({ ...gpu(), claimed })['claimed']).toContain('booted with them, in confidential mode');
  });
});
