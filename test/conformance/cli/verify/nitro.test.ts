import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { parseNsmDocument } from '../../../../src/attestation/nitro/document.ts';
import { sha256 } from '../../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { capture, captureJson, capturePath } from '../../../support/conformance.ts';
import { ONE_CHECK } from '../../../support/verifier/one-check.ts';

// `dstack verify` on evidence of NitroTPMs and Nitro Enclaves that this project did not make.

function verify(file: string, ...options: string[]): { status: number | null; stdout: string } {
  const command = [
    join(import.meta.dirname, '../../../../bin/dstack.mjs'),
    'verify',
    capturePath(file),
    ...ONE_CHECK,
    ...options,
  ];
  const { status, stdout } = spawnSync(process.execPath, command, { encoding: 'utf8' });
  return { status, stdout };
}

const DOCUMENT = ['field/nitro-tpm/document.bin', '--at', '1770113523'] as const;
const DEVELOPMENT = ['--at', '1790000000', '--root', capturePath('field/nitro-tpm/development-root.pem')];

it('the document of an EC2 instance is that of a genuine NitroTPM, never of an enclave', () => {
  const { status, stdout } = verify(...DOCUMENT);
  expect(status).toBe(0);
  expect(stdout).toMatch(/AWS NitroTPM: measured boot .* under AWS's hypervisor/);
  expect(stdout).toMatch(/not checked +debug mode/);
  expect(stdout).toMatch(/not checked +firmware/);
  expect(stdout).not.toMatch(/enclave/i);
  expect(JSON.parse(verify(...DOCUMENT, '--json').stdout)).toMatchObject({
    claims: {
      userData: null,
      imageHash: null,
      bootPcrDigest: '4182c5f5df8f250e0e9e1590f19f9b1ddfe6d9b5a90a04de3b49adbe0743012f',
    },
  });
});

it('its firmware PCRs are no image', () => {
  const firmware = [...parseNsmDocument(capture(DOCUMENT[0])).pcrs].filter(([index]) => index < 3);
  expect(verify(...DOCUMENT, '--os-image', hex(sha256(...firmware.map(([, value]) => value))))).toEqual({
    status: 1,
    stdout: expect.stringContaining('IMAGE_NOT_VERIFIABLE'),
  });
});

it('an attestation has the expected image, identity and measurements', () => {
  type Values = Record<
    'report_data' | 'os_image_hash' | 'app_id' | 'compose_hash' | 'instance_id' | 'device_id' | 'pcr14',
    string
  >;
  type Views = Record<'runtime' | 'boottime', Record<'mr_system' | 'mr_aggregated', string>>;
  const { runtime, boottime, ...values } = captureJson<Values & Views>('field/nitro-tpm/expected.json');
  const demands = ['--os-image', values.os_image_hash, '--report-data', values.report_data];
  const { status, stdout } = verify('field/nitro-tpm/attestation.bin', ...DEVELOPMENT, ...demands, '--json');
  expect(status).toBe(0);
  const identity = {
    appId: values.app_id,
    composeHash: values.compose_hash,
    instanceId: values.instance_id,
    deviceId: values.device_id,
  };
  expect(JSON.parse(stdout)).toMatchObject({
    claims: {
      appInfo: { ...identity, mrSystem: runtime.mr_system, mrAggregated: runtime.mr_aggregated },
      appInfoBootTime: { ...identity, mrSystem: boottime.mr_system, mrAggregated: boottime.mr_aggregated },
      launch: { pcrs: { 14: values.pcr14 } },
    },
  });
});

it.each([
  ['attestation-log-short.bin', 'TPM_PCR14_MISMATCH'],
  ['labelled-enclave.bin', 'NSM_PLATFORM_MISMATCH'],
])('%s is refused: %s', (file, code) => {
  expect(verify(`field/nitro-tpm/${file}`, ...DEVELOPMENT)).toEqual({
    status: 1,
    stdout: expect.stringContaining(code),
  });
});

it('a real enclave is accepted by a clock that is 10 s slow, and its device is its parent instance', () => {
  const { status, stdout } = verify('nitro/versioned-v0-app.bin', '--at', '1766678649', '--json');
  expect(status).toBe(0);
  expect(JSON.parse(stdout)).toMatchObject({
    claims: { appInfo: { deviceId: 'f1e60ca892d43cd58b25acf6bcbd1cb609209d7113d87a14646a247dcc01dd75' } },
  });
});
