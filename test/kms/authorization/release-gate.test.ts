import { expect, expectTypeOf, it } from 'vitest';
import { admit, type AdmissionRules } from '../../../src/kms/admission/admit.ts';
import type { Guards } from '../../../src/kms/epochs/release-policy.ts';
import type { KmsDependencies } from '../../../src/kms/handlers/kms.ts';
import {
  assertAdmitsItself,
  assertGateOpen,
  ownGateProblem,
  releaseGatesOf,
} from '../../../src/kms/authorization/release-gate.ts';
import type { SessionBindingOptions } from '../../../src/kms/admission/session-binding.ts';
import type { OnboardingOptions } from '../../../src/onboard/onboarding.ts';
import { plainBoot, withVtpm } from '../../support/attestation/with-vtpm.ts';
import { configOf, createWorkspace, IMAGE, machineOf } from '../../support/development-kms.ts';
import { DEFAULT_GATES } from '../../support/kms/gates.ts';
import {
  app,
  gcp,
  nitro,
  nitroTpm,
  outcomeOf,
  rulesOf,
  selfOn,
  snp,
  tdx,
  verified,
} from '../../support/kms/callers.ts';
import type { Epochs } from '../../../src/kms/rotation/epochs.ts';

const CLOSED = 'AppraisalError RELEASE_GATE_CLOSED';

it.each([
  ['a NitroTPM', {}, CLOSED, nitroTpm()],
  ['a NitroTPM', { nitroTpmKeyRelease: true }, 'accepted', nitroTpm()],
  ['an enclave', {}, 'accepted', nitro()],
  ['an enclave', { nitroEnclaveKeyRelease: false }, CLOSED, nitro()],
])('%s with %o, as a caller and as the KMS itself: %s', async (_name, gates, outcome, machine) => {
  const rules = { ...rulesOf({}).rules, ...gates };
  const request = { verified: await verified(machine), vmConfig: '', view: 'runtime' } as const;
  for (const operation of ['app_get_key', 'app_get_cert', 'kms_import_keys'] as const)
    expect(await outcomeOf(() => admit({ ...request, operation }, rules))).toBe(outcome);
  const self = selfOn(machine, rules);
  expect(await outcomeOf(() => self.checkGate())).toBe(outcome);
});

it.each([
  ['sev_snp_key_release', 'dstack-amd-sev-snp'],
  ['nitro_enclave_key_release', 'dstack-nitro-enclave'],
  ['aws_nitro_tpm_key_release', 'dstack-aws-nitro-tpm'],
] as const)('core.%s opens and closes the gate of %s', (key, variant) => {
  const pass = (isOpen: boolean) => () =>
    assertGateOpen(variant, releaseGatesOf(configOf(createWorkspace(), { [key]: isOpen })));
  expect(pass(true)).not.toThrow();
  expect(pass(false)).toThrow('key release is not enabled');
});

it('a gate without a setting does not compile, and neither does a setting without a gate', () => {
  const config = configOf(createWorkspace());
  const { nitroEnclaveKeyRelease: _forgotten, ...withoutSetting } = config;
  // @ts-expect-error: the gate of enclaves has no setting
  const unwired = releaseGatesOf(withoutSetting);
  expect(() => assertGateOpen('dstack-nitro-enclave', unwired)).toThrow('key release is not enabled');
  // @ts-expect-error: no gate reads this setting
  expect(releaseGatesOf({ ...config, tdxKeyRelease: false })).toEqual(releaseGatesOf(config));
});

it('the wiring of the decisions can leave out nothing but observers', () => {
  type Optional<T> = { [Key in keyof T]-?: object extends Pick<T, Key> ? Key : never }[keyof T];
  type Observer = 'accepted' | 'amdListSeen' | 'acceptedUnchecked' | 'refused';
  expectTypeOf<Optional<AdmissionRules>>().toEqualTypeOf<Observer>();
  expectTypeOf<Optional<OnboardingOptions>>().toEqualTypeOf<Observer>();
  expectTypeOf<Optional<KmsDependencies>>().toBeNever();
  expectTypeOf<Optional<KmsDependencies['release']>>().toBeNever();
  expectTypeOf<Optional<SessionBindingOptions>>().toBeNever();
  expectTypeOf<Optional<Guards>>().toBeNever();
});

it('a release compiles only with the guarded policy', () => {
  type Demanded = KmsDependencies['release']['rules']['authorizer'];
  expectTypeOf<ReturnType<Epochs['releasePolicy']>>().toExtend<Demanded>();
  expectTypeOf<ReturnType<Epochs['publicPolicy']>>().not.toExtend<Demanded>();
  expectTypeOf<AdmissionRules['authorizer']>().not.toExtend<Demanded>();
});

it.each([
  ['7', [], expect.stringContaining('add "7" to core.gcp_projects')],
  ['7', ['7'], null],
  ['7', ['8'], expect.stringContaining('project 7 and excludes that project')],
  [null, ['8'], expect.stringContaining('names no project')],
])('a KMS in project %s with the projects %j knows if it excludes its own', async (own, gcpProjects, problem) => {
  const { platform } = await withVtpm(machineOf(app), plainBoot(IMAGE), own).attest(new Uint8Array(64));
  expect(ownGateProblem(platform, { ...DEFAULT_GATES, gcpProjects })).toEqual(problem);
});

it('a KMS gets root keys only if its gates admit its own platform', async () => {
  const { platform } = await nitroTpm().attest(new Uint8Array(64));
  expect(() => assertAdmitsItself(platform, DEFAULT_GATES)).toThrow('excludes that platform');
  expect(() => assertAdmitsItself(platform, { ...DEFAULT_GATES, nitroTpmKeyRelease: true })).not.toThrow();
});

it('without a project, the gate of GCP is closed before anybody looks at a machine', () => {
  expect(() => assertGateOpen('dstack-gcp-tdx', DEFAULT_GATES)).toThrow('core.gcp_projects is empty');
});

it('core.gcp_projects admits machines on GCP from its projects only, and concerns no other platform', async () => {
  const [onGcp, elsewhere] = [await verified(gcp()), await verified(tdx())];
  const { platform } = onGcp;
  if (platform.kind !== 'gcp-tdx') throw new Error('not GCP');
  const inProject = (gcpProject: string | null) => ({
    ...onGcp,
    platform: { ...platform, tpm: { ...platform.tpm, gcpProject } },
  });
  const rules = { ...rulesOf({}).rules, gcpProjects: ['7'] };
  const ask = (machine: typeof onGcp) =>
    admit({ verified: machine, vmConfig: '', view: 'runtime', operation: 'app_get_key' }, rules);
  expect((await ask(inProject('7'))).bootInfo.gcpProject).toBe('7');
  expect((await ask(elsewhere)).bootInfo).not.toHaveProperty('gcpProject');
  await expect(ask(inProject('8'))).rejects.toThrow('not enabled for project 8');
  await expect(ask(inProject(null))).rejects.toThrow('not enabled for a vTPM whose certificate names no project');
  expect(ownGateProblem(elsewhere.attestation.platform, rules)).toBeNull();
});

it.each([
  ['TDX', {}, null, tdx()],
  ['an enclave', {}, null, nitro()],
  [
    'an enclave',
    { nitroEnclaveKeyRelease: false },
    expect.stringContaining('nitro_enclave_key_release = true'),
    nitro(),
  ],
  ['SEV-SNP', {}, expect.stringContaining('can join: set core.sev_snp_key_release = true'), snp()],
  ['SEV-SNP', { sevSnpKeyRelease: true }, null, snp()],
])('a KMS on %s with %o knows if it excludes that platform', async (_name, gates, problem, machine) => {
  const { platform } = await machine.attest(new Uint8Array(64));
  expect(ownGateProblem(platform, { ...DEFAULT_GATES, ...gates })).toEqual(problem);
});
