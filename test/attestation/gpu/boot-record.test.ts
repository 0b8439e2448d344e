import { expect, test } from 'vitest';
import { parseGpuBootEvent } from '../../../src/attestation/gpu/boot-event.ts';
import { MAX_BOOT_RECORD, parseBootRecord, readBootRecord } from '../../../src/attestation/gpu/boot-record.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { bootRecordOf, testGpus } from '../../support/attestation/gpu-machine.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex } from '../../support/vectors.ts';

const gpus = testGpus(1);
const record = bootRecordOf(gpus, { ueid: '4577' });
const h100 = { ueid: '4577', driverVersion: '550.90.07', vbiosVersion: '96.00.9F.00.01' };
const event = (changes: object): Uint8Array =>
  Buffer.from(
    JSON.stringify({
      version: 2,
      provider: 'nvidia',
      devices: 1,
      cc_mode: 'on',
      devtools: false,
      evidence_sha256: hex(sha256(record)),
      ...changes,
    }),
  );

test('the record of a machine is that of its event', () => {
  expect(readBootRecord(record, parseGpuBootEvent(event({})))).toEqual([h100]);
});

test('a machine in protected-PCIe mode has two records in one', () => {
  const both = { gpu_output: Buffer.from(record).toString('hex'), nvswitch_output: '7b7d' };
  expect(parseBootRecord(Buffer.from(JSON.stringify(both)), 'ppcie')).toEqual([h100]);
  const protectedPcie = { version: 4, devices: 8, cc_mode: 'ppcie', dbgstat: 'disabled', secboot: true };
  expect(parseGpuBootEvent(event(protectedPcie))).toMatchObject({ devices: 8, ccMode: 'ppcie', weaknesses: [] });
});

test.each<[string, object]>([
  ['provider', { provider: 'other' }],
  ['devices', { devices: 0 }],
  ['devices', { devices: 65 }],
  ['devices', { devices: '1' }],
  ['cc_mode', { cc_mode: 'off' }],
  ['cc_mode', { cc_mode: 'ppcie' }],
  ['evidence_sha256', { evidence_sha256: 'b969' }],
])('an event is refused by the name of its field: %s of %j', (field, changes) => {
  const code = 'GPU_EVENT_MALFORMED';
  expect(() => parseGpuBootEvent(event(changes))).toThrow(
    expect.objectContaining({ code, message: expect.stringContaining(field) as string }),
  );
});

test('a record has a limit', () => {
  const refusal = expect.objectContaining({ code: 'GPU_BOOT_RECORD_MALFORMED' });
  expect(() => parseBootRecord(new Uint8Array(MAX_BOOT_RECORD + 1), 'on')).toThrow(refusal);
  expect(() =>
    parseBootRecord(Buffer.from(JSON.stringify({ claims: Array.from({ length: 65 }, () => ({})) })), 'on'),
  ).toThrow(refusal);
});

test.each([
  [{ 'x-nvidia-device-type': 'switch' }, 'is not gpu'],
  [{ measres: 'fail' }, 'is not success'],
])('a record that claims %j is refused', (claims, text) => {
  expect(() => parseBootRecord(bootRecordOf(gpus, claims), 'on')).toThrow(
    refusedWith('GPU_BOOT_RECORD_MALFORMED', text),
  );
});
