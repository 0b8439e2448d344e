import { expect, it } from 'vitest';
import { type ImageRules, NO_KNOWN_IMAGES } from '../../../src/attestation/appraisal/known-images.ts';
import { notVerifiable, otherImage } from '../../../src/attestation/launch/refusals.ts';
import type { AnswerOptions } from '../../../src/attestation/verdict/request.ts';
import { reconfigured } from '../../support/images/verifying-kms.ts';
import { CHALLENGE, machineOn } from '../../support/verifier/machines.ts';
import { rowOf, verdictOn } from '../../support/verifier/verdicts.ts';

const { machine, osImageHash, composeHash } = machineOn('tdx');
const development = { isForDevelopment: async (hash: string) => hash === osImageHash };
const judge = (rules: Partial<ImageRules>, options: Partial<AnswerOptions> = {}, source = machine) =>
  verdictOn(source, {
    expected: { osImageHash, composeHash, challenge: CHALLENGE },
    images: { ...NO_KNOWN_IMAGES, ...rules },
    accept: ['simulated'],
    ...options,
  });

it('says of a production image that it is one, and nothing without its files', async () => {
  const known = await judge({ isForDevelopment: async () => false });
  expect(known.summary).toBe('SIMULATED, application and operating system as expected, connection not checked');
  expect(known.checks).toContainEqual({ name: 'image-type', tier: 'affirming', value: 'production', refusal: null });
  expect(rowOf(known, 'operating system')).toBe(`passed: image ${osImageHash}, for production`);
  for (const rules of [{}, { isForDevelopment: async () => null }])
    expect(rowOf(await judge(rules), 'operating system')).toBe(`passed: image ${osImageHash}`);
});

it('names a development image in the first line, and accepts it only by name', async () => {
  const refused = await judge(development);
  expect(refused.summary).toMatch(/^REFUSED WARNING_NOT_ACCEPTED: .*a development image.*"development-image"/);
  expect(rowOf(refused, 'operating system')).toMatch(/^failed/);
  const verdict = await judge(development, { accept: ['simulated', 'development-image'] });
  expect(verdict.summary).toBe(
    'SIMULATED, operating system is a development image (the host can log in), application as expected, connection not checked',
  );
  expect(verdict.checks).toContainEqual({ name: 'image-type', tier: 'warning', value: 'development', refusal: null });
  expect(rowOf(verdict, 'operating system')).toBe(
    `warning: image ${osImageHash}, a development image, which lets the host log in`,
  );
});

it.each([
  ['sev-snp', true, true],
  ['sev-snp', false, false],
  ['nitro-tpm', true, true],
  ['nitro', true, false],
] as const)('on %s with an expected image (%s), asks for its type: %s', async (platform, isExpected, isAsked) => {
  const other = machineOn(platform);
  const expected = isExpected ? { osImageHash: other.osImageHash } : {};
  const { checks } = await judge({ isForDevelopment: async () => true }, { expected }, other.machine);
  expect(checks.some(({ name }) => name === 'image-type')).toBe(isAsked);
});

it('says when the files cannot be had, and refuses files that were changed', async () => {
  const failing = (reason: Error) => judge({ isForDevelopment: () => Promise.reject(reason) });
  const missing = await failing(notVerifiable('no metadata'));
  expect(missing.summary).toBe(
    'SIMULATED, application and operating system as expected, connection not checked, image type not checked',
  );
  expect(rowOf(missing, 'image type')).toMatch(/^not checked: only its files .*: no metadata$/);
  const changed = await failing(otherImage('changed'));
  expect(changed.summary).toBe('REFUSED IMAGE_HASH_MISMATCH: changed');
  expect(changed.checks).toContainEqual(expect.objectContaining({ name: 'image-type', tier: 'contraindicated' }));
  await expect(failing(new TypeError('a bug'))).rejects.toThrow('a bug');
});

it('refuses unchecked ACPI tables, whatever is accepted', async () => {
  const rules = { insecureAnyAcpiTables: new Set([osImageHash]) };
  const otherTables = reconfigured(machine, (config) => config.replace('"cpu_count":1', '"cpu_count":3'));
  const options = { accept: ['simulated', 'development-image'] };
  expect((await judge(rules, options)).accepted).toBe(true);
  expect((await judge(rules, options, otherTables)).summary).toMatch(/^REFUSED WARNING_NOT_ACCEPTED: the ACPI tables/);
});
