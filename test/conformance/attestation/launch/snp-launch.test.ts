import { describe, expect, it } from 'vitest';
import { snpLaunchDigest } from '../../../../src/attestation/launch/snp-digest.ts';
import { parseSnpMeasurement } from '../../../../src/attestation/launch/snp-document.ts';
import { checkSnpLaunch } from '../../../../src/attestation/launch/snp-launch.ts';
import { parseSnpReport, type SnpReport } from '../../../../src/attestation/sev-snp/report.ts';
import { decodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { captureJson } from '../../../support/conformance.ts';
import { hex, unhex } from '../../../support/vectors.ts';

interface Case {
  readonly name: string;
  readonly accept: boolean;
  /** Text of the existing verifier. */
  readonly reason?: string;
  readonly config?: string;
}

const { attestation } = captureJson<{ attestation: string }>('images/sev-snp-attestation.json');
const { platform, stack } = decodeAttestation(unhex(attestation));
const { cases } = captureJson<{ cases: readonly Case[] }>('images/snp-cases.json');

/** The code for a refusal, by the words of the existing verifier. */
const CODES: readonly (readonly [RegExp, string])[] = [
  [/measurement mismatch/, 'SNP_MEASUREMENT_MISMATCH'],
  [/host_data mismatch/, 'SNP_HOST_DATA_MISMATCH'],
  [/hash mismatch/, 'IMAGE_HASH_MISMATCH'],
  [/^vcpu|^unknown vcpu|guest_features|unknown field/, 'VM_CONFIG_MALFORMED'],
  [/./, 'IMAGE_NOT_VERIFIABLE'],
];

function report(): SnpReport {
  if (platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
  return parseSnpReport(platform.report);
}

function check({ config = stack.config }: Case): void {
  const { os_image_hash: hash } = JSON.parse(config) as { os_image_hash: string };
  checkSnpLaunch(report(), { hash, vmConfig: config });
}

describe('a recorded machine, and changes to it', () => {
  const decided = cases.filter(({ name }) => name !== 'os_image_hash missing');
  it.each(decided.filter(({ accept }) => accept))('accepts: $name', (found) => {
    expect(() => check(found)).not.toThrow();
  });

  it.each(decided.filter(({ accept }) => !accept))('refuses: $name', (found) => {
    const code = CODES.find(([words]) => words.test(found.reason ?? ''))?.[1];
    expect(() => check(found)).toThrow(expect.objectContaining({ code }));
  });

  it('reads a configuration within the configuration', () => {
    const vmConfig = JSON.stringify({ vm_config: stack.config });
    const { os_image_hash: hash } = JSON.parse(stack.config) as { os_image_hash: string };
    expect(() => checkSnpLaunch(report(), { hash, vmConfig })).not.toThrow();
  });
});

it('the digest after each processor of the recorded machine', () => {
  const steps = captureJson<{
    vcpus: number;
    steps: readonly { readonly step: string; readonly ld_after?: string }[];
  }>('images/snp-steps.json');
  const { sev_snp_measurement: text, os_image_hash: hash } = JSON.parse(stack.config) as Record<string, string>;
  const { image, machine } = parseSnpMeasurement(text ?? '', hash ?? '');
  const after = steps.steps.filter(({ step }) => step === 'vmsa').map((step) => step.ld_after);
  expect(after).toHaveLength(steps.vcpus);
  after.forEach((digest, i) => expect(hex(snpLaunchDigest(image, { ...machine, vcpus: i + 1 }))).toBe(digest));
});
