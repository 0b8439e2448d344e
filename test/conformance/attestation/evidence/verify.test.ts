import { describe, expect, it } from 'vitest';
import { appraise } from '../../../../src/attestation/appraisal/appraise.ts';
import { STRICT_POLICY } from '../../../../src/attestation/appraisal/policy.ts';
import { unverifiedAppInfo } from '../../../../src/attestation/evidence/measurements.ts';
import { legacyDeviceIdOf } from '../../../../src/attestation/evidence/legacy-device-id.ts';
import { verifyAttestation } from '../../../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../../../src/attestation/evidence/verifier-cache.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { decodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { capture } from '../../../support/conformance.ts';
import { hex } from '../../../support/vectors.ts';
import {
  evidenceCertificates,
  evidenceCollateral,
  evidenceIndex,
  evidenceRoots,
  indexed,
} from '../../../support/attestation/evidence-index.ts';

const { made_at: madeAt } = evidenceIndex;
const options = {
  now: madeAt,
  roots: evidenceRoots,
  collateral: evidenceCollateral(),
  certificates: evidenceCertificates(),
  cache: new VerifierCache(),
};

const refusal = (name: string, code: string) => expect.objectContaining({ name, code });

describe('measurements of unverified evidence (notes/attestation.md section 5.1)', () => {
  it('the recorded agent attestation, both views, device unknown', () => {
    const attestation = decodeAttestation(capture('guest-agent/attestation.bin'));
    expect(indexed(unverifiedAppInfo(attestation, { view: 'runtime' }))).toMatchObject({
      app_id: '5bb4ff9a3837357f19dc176407a5709c62eb6c56',
      compose_hash: 'c143116fef3940e7f776bfc0919c256232ae5338a6e948c96b711e0b2383483a',
      instance_id: '1691ed1b47506cad7d08834668691d88246f5b1f',
      device_id: 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855',
      mr_system: '51ea38f8eee6dc72dbae9b74531ae6d6204295d265dabb4e6c34621a2a1a1197',
      mr_aggregated: '85334a62c97d0f8bf82d0245d31b539d17a2d7c258e2a13efc928aaea0e107cb',
      os_image_hash: '',
      init_script_hashes: [],
    });
    expect(indexed(unverifiedAppInfo(attestation, { view: 'boot-time' }))).toMatchObject({
      mr_system: 'ef6af583432288c877e412740aa7d8a844a18920ad98e9b1d95d42a07a3044c8',
      mr_aggregated: '787f9fe525fcb61e81f31a30225a86674412088f2f1b683a421a7e9cbcd40551',
      key_provider_info: '',
    });
  });

  it('V1 looks into an embedded system configuration, V0 does not (trap T7)', () => {
    const attestation = decodeAttestation(capture('guest-agent/attestation.bin'));
    const info = unverifiedAppInfo({ ...attestation, wire: 'v1' }, { view: 'runtime' });
    expect(hex(info.osImageHash)).toBe('e61be43dd1cc6a6f5edefd7c51b608983780839b0000ce60dd99737dcffe09b9');
  });

  it('the recorded Nitro attestation', () => {
    const image = '1894b0b29e94a9db16e88a2914f0923e52bb16c08bf3bb484df786a147e2eb79';
    expect(
      indexed(unverifiedAppInfo(decodeAttestation(capture('nitro/versioned-v0-app.bin')), { view: 'runtime' })),
    ).toEqual({
      app_id: 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4',
      compose_hash: image,
      instance_id: '',
      device_id: 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855',
      mr_system: image,
      mr_aggregated: image,
      os_image_hash: image,
      key_provider_info: '',
      init_script_hashes: [],
    });
  });
});

it('real Nitro documents of production verify at their time', async () => {
  const roots = vendorRoots();
  for (const [file, now] of [
    ['app', 1_766_678_659.346],
    ['2', 1_766_668_537.578],
  ] as const) {
    const verified = await verifyAttestation(decodeAttestation(capture(`nitro/versioned-v0-${file}.bin`)), {
      ...options,
      roots,
      now,
    });
    appraise(verified, STRICT_POLICY);
    expect(legacyDeviceIdOf(verified.platform)).toBe(
      'de7d1b721a1e0632b7cf04edf5032c8ecffa9f9a08492152b926f1a5a7e765d7',
    );
    expect(verified.tcbStatus).toBe('');
  }
  const debug = await verifyAttestation(decodeAttestation(capture('nitro/versioned-v0-debug.bin')), {
    ...options,
    roots,
    now: 1_766_650_846.577,
  });
  expect(() => appraise(debug, STRICT_POLICY)).toThrow(refusal('AppraisalError', 'DEBUG_MODE'));
  expect(() => appraise(debug, { ...STRICT_POLICY, insecureAllowDebug: true })).not.toThrow();
});
