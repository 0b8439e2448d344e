import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import type { EvidenceVerdict } from '../../src/attestation/index.ts';
import { WAIVERS } from '../../src/attestation/verdict/accepted-names.ts';
import type { DevelopmentPlatform } from '../../src/cli/dev/platforms.ts';
import { collateralWith, formsOf, startMachine, type VerifiableMachine } from '../support/cli/machines.ts';
import { call } from '../support/running-agent.ts';
import { fourVerifiers, type Question } from '../support/verifier/four-verifiers.ts';
import { sampleOf } from '../support/sample.ts';
import { ANYWHERE, OTHER_DEMANDS } from '../support/verifier/one-check.ts';

const CHALLENGE = 'c4'.repeat(32);
const ADVISORIES = ['INTEL-SA-01010', 'INTEL-SA-01036'];
const NAMES = [...WAIVERS, 'OutOfDate', 'SWHardeningNeeded', ...ADVISORIES];

/** Mostly the first, so that many verdicts get as far as the last check. */
const mostly = <T>(usual: T, ...others: T[]) =>
  fc.oneof({ arbitrary: fc.constant(usual), weight: 8 }, { arbitrary: fc.constantFrom(...others), weight: 1 });

async function questionsTo(machine: VerifiableMachine, platform: DevelopmentPlatform, gpus: number) {
  const asked = `${machine.url}/attestation?challenge=${CHALLENGE}${gpus > 0 ? '&gpus=true' : ''}`;
  const answer = Buffer.from(JSON.stringify((await call(null, asked, null)).json));
  const others = [...(await formsOf(machine)).values()].map((form) => Buffer.from(form));
  const altered = fc
    .nat(answer.length - 1)
    .map((at) => Buffer.from(answer).fill(answer[at] === 0x30 ? '1' : '0', at, at + 1));
  const compose = readFileSync(machine.composeFile);
  const appId = createHash('sha256').update(compose).digest('hex').slice(0, 40);
  return fc.record<Question>({
    evidence: fc.oneof({ arbitrary: fc.constant(answer), weight: 5 }, fc.constantFrom(...others), altered),
    compose:
      platform === 'nitro'
        ? mostly(undefined, compose)
        : mostly<Buffer | undefined>(compose, undefined, Buffer.from('{}')),
    // None of the four knows the simulated firmware of GCP, so they accept that machine only without an image.
    osImage:
      platform === 'gcp-tdx' ? mostly(undefined, machine.osImage) : mostly(machine.osImage, undefined, '00'.repeat(32)),
    appId: mostly(undefined, appId, '00'.repeat(20)),
    challenge: mostly(CHALLENGE, undefined, undefined, '00'.repeat(32)),
    reportData: mostly(undefined, undefined, '01'),
    gpus: gpus > 0 ? mostly(gpus, undefined, gpus + 1) : mostly(undefined, undefined, 1),
    inFile: fc.boolean(),
    platforms: mostly<string[] | undefined>([platform], undefined),
    gcpProjects: fc.constant(platform === 'gcp-tdx' ? ANYWHERE.gcpProjects : undefined),
    accept: fc.oneof(fc.constant([]), { arbitrary: fc.subarray(NAMES, { minLength: NAMES.length - 2 }), weight: 5 }),
  });
}

/** The names without which a verdict must not accept this, worked out from its checks alone. */
function namesNeeded({ checks }: EvidenceVerdict, platform: DevelopmentPlatform): string[] {
  const isAffirmed = (wanted: string) => checks.some(({ name, tier }) => name === wanted && tier === 'affirming');
  const ofWarnings = checks.flatMap(({ name, tier, value }): string[] => {
    if (tier !== 'warning') return [];
    if (name === 'tcb-status' || name === 'advisories') return [value].flat().map(String);
    // Only expected code can vouch that the GPUs are the machine's own.
    if (name === 'gpus') return [isAffirmed('os-image-hash') ? 'any-application' : 'any-os-image'];
    return name === 'vendor-root'
      ? ['simulated']
      : name === 'certificate'
        ? ['certificate-key']
        : [`no name accepts ${name}`];
  });
  const isFresh = isAffirmed('report-data');
  const isBound = isAffirmed('binding');
  const ofPlatform = {
    'sev-snp': ['unchecked-firmware'],
    'nitro-tpm': ['nitro-tpm'],
  } as Record<string, string[]>;
  return [
    ...ofWarnings,
    ...(isFresh ? [] : [isBound ? 'certificate-key' : 'recording']),
    ...(ofPlatform[platform] ?? []),
  ];
}

const MACHINES: [DevelopmentPlatform, 'UpToDate' | 'OutOfDate', number][] = [
  ['tdx', 'UpToDate', 0],
  ['tdx', 'OutOfDate', 0],
  ['tdx', 'UpToDate', 2],
  ['gcp-tdx', 'UpToDate', 0],
  ['sev-snp', 'UpToDate', 0],
  ['nitro', 'UpToDate', 0],
  ['nitro-tpm', 'UpToDate', 0],
];

it.each(sampleOf('same verdict', MACHINES, 3))(
  'command, library, page and service agree on %s, %s, with %i GPUs',
  { timeout: 120_000 },
  async (platform, status, gpus) => {
    const started = await startMachine(platform, {}, gpus);
    const collateral = status === 'UpToDate' ? started.trust.collateral : collateralWith(started, status, ADVISORIES);
    const machine = { ...started, trust: { ...started.trust, collateral } };
    const ask = await fourVerifiers(machine);
    const seen = new Set<string>();
    const property = fc.property(await questionsTo(machine, platform, gpus), async (question) => {
      const { status: exit, verdict, pageState, command, library, page, service } = await ask(question);
      expect({ command, page, service }).toEqual({ command: library, page: library, service: library });
      expect(exit === 0).toBe(verdict?.accepted === true);
      // All of this evidence is simulated.
      expect(pageState).not.toBe('accepted');
      if (verdict === null) return;
      const { accepted, rows, summary } = verdict;
      seen.add(accepted ? 'accepts' : 'refuses');
      expect(rows.some(({ result }) => result === 'failed')).toBe(!accepted);
      if (!accepted) return;
      expect(summary).toMatch(/^SIMULATED/);
      for (const { name, result } of rows.filter((row) => row.name !== 'evidence' && row.result !== 'passed'))
        expect(summary).toContain(result === 'warning' ? name : `${name} not checked`);
      expect(question.accept).toEqual(expect.arrayContaining(namesNeeded(verdict, platform)));
      const passed = rows.filter(({ result }) => result === 'passed').map(({ name }) => name);
      expect(
        passed.includes('application') || question.accept.includes('any-application') || platform === 'nitro',
      ).toBe(true);
      expect(passed.includes('operating system') || question.accept.includes('any-os-image')).toBe(true);
    });
    await fc.assert(property, { seed: 33, numRuns: 40 });
    expect([...seen].toSorted()).toEqual(['accepts', 'refuses']);
  },
);

it.each([false, true])(
  'all four demand a device, a measurement and an edition (in the expect file: %s)',
  async (inFile) => {
    const machine = await startMachine('tdx');
    const ask = await fourVerifiers(machine);
    const evidence = Buffer.from(JSON.stringify((await call(null, `${machine.url}/attestation`, null)).json));
    const question = { evidence, osImage: machine.osImage, inFile, accept: OTHER_DEMANDS };
    const { verdict } = await ask(question);
    const { deviceId, mrAggregated } = (verdict?.claims['appInfo'] ?? {}) as Record<string, string>;
    const edition = Number(verdict?.checks.find(({ name }) => name === 'tcb-evaluation-number')?.value);
    const other = '00'.repeat(32);
    const right = { device: `${other},${deviceId}`, measurement: `${mrAggregated},${other}`, edition };
    for (const [changed, code] of [
      [{}, ''],
      [{ device: other }, 'DEVICE_MISMATCH'],
      [{ measurement: other }, 'MEASUREMENT_MISMATCH'],
      [{ edition: edition + 1 }, 'TCB_EVALUATION_TOO_OLD'],
    ] as const) {
      const { command, library, page, service } = await ask({ ...question, ...right, ...changed });
      expect(library?.code).toBe(code);
      expect({ command, page, service }).toEqual({ command: library, page: library, service: library });
    }
  },
);
