import { describe, expect, it } from 'vitest';
import { snpLaunchDigest } from '../../../src/attestation/launch/snp-digest.ts';
import { parseSnpImage, parseSnpMeasurement } from '../../../src/attestation/launch/snp-document.ts';
import { checkSnpLaunch } from '../../../src/attestation/launch/snp-launch.ts';
import { parseSnpReport } from '../../../src/attestation/sev-snp/report.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { snpGuest } from '../../support/images/small-image-guests.ts';
import { hex, vector, vectorJson } from '../../support/vectors.ts';

const { platform, stack } = await (await snpGuest()).attest(new Uint8Array(64));

describe('a guest that booted the small image', () => {
  if (platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
  const config = JSON.parse(stack.config) as { os_image_hash: string; sev_snp_measurement: string };
  const check = (changes: object): void => {
    const changed = { ...config, ...changes };
    checkSnpLaunch(parseSnpReport(platform.report), { hash: changed.os_image_hash, vmConfig: JSON.stringify(changed) });
  };
  const launched = (changes: object): object => ({
    sev_snp_measurement: JSON.stringify({ ...JSON.parse(config.sev_snp_measurement), ...changes }),
  });

  it('is accepted, also with a configuration within the configuration', () => {
    expect(() => check({})).not.toThrow();
    expect(() =>
      check({ vm_config: stack.config, sev_snp_measurement: undefined, mr_config: undefined }),
    ).not.toThrow();
  });

  it.each<[string, object, string]>([
    ['another image hash', { os_image_hash: '11'.repeat(32) }, 'IMAGE_HASH_MISMATCH'],
    ['another document', launched({ measurement: 'oA==' }), 'IMAGE_HASH_MISMATCH'],
    ['more processors', launched({ vcpus: 3 }), 'SNP_MEASUREMENT_MISMATCH'],
    ['other processors', launched({ vcpu_type: 'EPYC-Milan' }), 'SNP_MEASUREMENT_MISMATCH'],
    ['no processors', launched({ vcpus: 0 }), 'VM_CONFIG_MALFORMED'],
    ['unknown processors', launched({ vcpu_type: 'Z80' }), 'VM_CONFIG_MALFORMED'],
    ['no guest features', launched({ guest_features: 0 }), 'VM_CONFIG_MALFORMED'],
    ['another application', { mr_config: '{}' }, 'SNP_HOST_DATA_MISMATCH'],
    ['no application', { mr_config: undefined }, 'IMAGE_NOT_VERIFIABLE'],
    ['no document', { sev_snp_measurement: undefined }, 'IMAGE_NOT_VERIFIABLE'],
  ])('is refused with %s', (_, changes, code) => {
    expect(() => check(changes)).toThrow(expect.objectContaining({ code }));
  });

  it.each([0x01, 0x201])('may have the guest features %i', (features) => {
    const { image, machine } = parseSnpMeasurement(config.sev_snp_measurement, config.os_image_hash);
    const report = {
      ...parseSnpReport(platform.report),
      measurement: snpLaunchDigest(image, { ...machine, features }),
    };
    const vmConfig = JSON.stringify({ ...config, ...launched({ guest_features: features }) });
    expect(() => checkSnpLaunch(report, { hash: config.os_image_hash, vmConfig })).not.toThrow();
  });

  it.each([
    [0x21, 'is 0x21, with DebugSwap;'],
    [0x03, 'is 0x3;'],
    [0x200, 'is 0x200;'],
    [0x221, 'is 0x221, with DebugSwap;'],
  ])('is refused with the guest features %i, although it has measured them', (features, reason) => {
    const { image, machine } = parseSnpMeasurement(config.sev_snp_measurement, config.os_image_hash);
    const report = {
      ...parseSnpReport(platform.report),
      measurement: snpLaunchDigest(image, { ...machine, features }),
    };
    const vmConfig = JSON.stringify({ ...config, ...launched({ guest_features: features }) });
    expect(() => checkSnpLaunch(report, { hash: config.os_image_hash, vmConfig })).toThrow(
      refusedWith('SNP_FEATURES_NOT_ALLOWED', reason),
    );
  });
});

describe('the launch digest of an image on other machines', () => {
  const image = parseSnpImage(vector('images/image/measurement.snp.cbor'));
  const { snp_by_vcpus: machines } = vectorJson<{
    snp_by_vcpus: readonly { vcpus: number; vcpu_type: string; guest_features: number; measurement: string }[];
  }>('images/image-expected.json');
  const signatures: Readonly<Record<string, number>> = {
    'EPYC-v4': 0x80_0f12,
    'EPYC-Rome': 0x83_0f10,
    'EPYC-Milan': 0xa0_0f11,
    'EPYC-Genoa': 0xa1_0f10,
  };
  it.each(machines)('$vcpus × $vcpu_type, features $guest_features', (machine) => {
    const { vcpus, vcpu_type: model, guest_features: features, measurement } = machine;
    expect(hex(snpLaunchDigest(image, { vcpus, signature: signatures[model] ?? 0, features }))).toBe(measurement);
  });
});

it('the kernel hashes must end within their page', () => {
  const image = parseSnpImage(vector('images/image/measurement.snp.cbor'));
  const digest = (hashesAddress: number) =>
    snpLaunchDigest({ ...image, hashesAddress }, { vcpus: 1, signature: 0x80_0f12, features: 1 });
  expect(digest(0x81_1000 - 176)).toHaveLength(48);
  expect(() => digest(0x81_1000 - 175)).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', 'do not fit into their page'));
});
