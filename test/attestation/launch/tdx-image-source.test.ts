// When the document of an image is enough, and when its files decide.
import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { TdxEvent } from '../../../src/attestation/evidence/attestation.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { notVerifiable } from '../../../src/attestation/launch/refusals.ts';
import { sha384 } from '../../../src/attestation/launch/sha384.ts';
import { SPLIT_FROM } from '../../../src/attestation/launch/td-hob.ts';
import { parseTdxImage, type TdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { checkTdxLaunch, type ImageSource } from '../../../src/attestation/launch/tdx-launch.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { quote } from '../../support/attestation/mini-platform.ts';
import { hex, vector } from '../../support/vectors.ts';

const GIB = 2 ** 30;
const DOCUMENT = Buffer.from(vector('images/image/measurement.tdx.cbor'));
const IMAGE = parseTdxImage(DOCUMENT);
const [UNPATCHED, FOR_LITTLE_MEMORY, FOREIGN] = [1, 2, 3].map((byte) => new Uint8Array(48).fill(byte));
const REPORT = tdReportOf(quote());
const NAMES = ['loader', 'rsdp', 'tables'] as const;

function described(document: Buffer) {
  const list = Buffer.from(`${hex(sha256(document))}  measurement.tdx.cbor\n`);
  const copy = { checksum_file: list.toString('base64'), measurement: document.toString('base64') };
  return { os_image_hash: hex(sha256(list)), tdx_measurement: copy };
}

function ofVersion(version: number): Buffer {
  const document = Buffer.from(DOCUMENT);
  document[document.indexOf('version') + 'version'.length] = version;
  return document;
}

/** A machine that has booted `kernel`. No two have the same configuration, so no earlier result is reused. */
function machineWith(more: object = {}, kernel = IMAGE.kernel) {
  const shape = { name: randomUUID(), cpu_count: 2, memory_size: 4 * GIB, qemu_version: '9.1.0' };
  const config = { ...shape, ...described(DOCUMENT), ...more };
  const fields = vmConfigFields(JSON.stringify(config));
  const acpi = acpiDigests(machineShapeOf(fields));
  const { mrtd, rtmr0, rtmr1, rtmr2 } = tdxRegisters({ ...IMAGE, kernel }, tdxMachineOf(fields), acpi);
  const event = { imr: 0, eventType: 10, eventPayload: Buffer.from('ACPI DATA'), version: 1, preimage: null } as const;
  return {
    report: { ...REPORT, mrTd: mrtd, rtmrs: [rtmr0, rtmr1, rtmr2, sha384()] as const },
    log: NAMES.map((name): TdxEvent => ({ ...event, event: `acpi-${name}`, digest: acpi[name] })),
    image: { hash: config.os_image_hash, vmConfig: JSON.stringify(config) },
  };
}

const UNREADABLE: ImageSource = { tdxImage: () => Promise.reject(notVerifiable('no such files')) };

function filesWith(more: Partial<TdxImage> = {}): ImageSource {
  return {
    async tdxImage(_hash, memorySize) {
      const kernel = memorySize < SPLIT_FROM && memorySize !== 2 * GIB ? FOR_LITTLE_MEMORY : IMAGE.kernel;
      return { ...IMAGE, kernel, unpatchedKernel: UNPATCHED, ...more } as TdxImage;
    },
  };
}

/** Files that can be read once, for any amount of memory. */
function readOnce(more: Partial<TdxImage>): ImageSource {
  const sources = [filesWith(more)];
  return { tdxImage: (...wanted) => (sources.pop() ?? UNREADABLE).tdxImage(...wanted) };
}

function outcome({ report, log, image }: ReturnType<typeof machineWith>, files: ImageSource | null): Promise<string> {
  const rules = { files, insecureAnyAcpiTables: new Set<string>() };
  return checkTdxLaunch(report, log, image, rules).then((unchecked) => ['accepted', ...unchecked].join(), messageChain);
}

describe('the files of an image', () => {
  const NO_DOCUMENT = { tdx_measurement: null };

  it('stand in for a missing document, except on a machine of variant lite or of GCP', async () => {
    expect(await outcome(machineWith(NO_DOCUMENT), filesWith())).toBe('accepted');
    const lite = machineWith({ ...NO_DOCUMENT, tdx_attestation_variant: 'lite' });
    expect(await outcome(lite, filesWith())).toContain('has no tdx_measurement');
    expect(await outcome(machineWith(NO_DOCUMENT), null)).toContain('has no tdx_measurement');
    expect(await outcome(machineWith({ ...NO_DOCUMENT, gcp_measurement: {} }), filesWith())).toContain('vTPM');
    expect(await outcome(machineWith({ gcp_measurement: {} }), UNREADABLE)).toBe('accepted');
  });

  it('stand in for a document of an unknown version, and never for one of another image', async () => {
    const later = described(ofVersion(9));
    expect(await outcome(machineWith(later), filesWith())).toBe('accepted');
    expect(await outcome(machineWith(later), null)).toMatch(/so the files of the image are needed$/);
    expect(await outcome(machineWith(later), UNREADABLE)).toMatch(/are needed: no such files$/);
    const foreign = machineWith({ os_image_hash: later.os_image_hash });
    expect(await outcome(foreign, filesWith())).toContain('is not that of the image');
  });

  it('give the kernel of a machine with little memory', async () => {
    const little = { memory_size: GIB };
    expect(await outcome(machineWith(little, FOR_LITTLE_MEMORY), filesWith())).toBe('accepted');
    expect(await outcome(machineWith(little), filesWith())).toContain('RTMR1 mismatch');
    expect(await outcome(machineWith(little), null)).toContain('must be 2147483648 or at least');
    for (const size of [2 * GIB, SPLIT_FROM])
      expect(await outcome(machineWith({ memory_size: size }), null)).toBe('accepted');
    const unmarked = filesWith({ isKernelNormalized: undefined as never });
    expect(await outcome(machineWith({ ...little, ...NO_DOCUMENT }, FOR_LITTLE_MEMORY), unmarked)).toBe('accepted');
    const normalized = readOnce({ isKernelNormalized: true });
    expect(await outcome(machineWith({ ...little, ...NO_DOCUMENT }), normalized)).toBe('accepted');
  });

  it('give the kernel that a QEMU from 10.2 on boots unpatched', async () => {
    const qemu = { qemu_version: '10.2.0' };
    expect(await outcome(machineWith({ ...qemu, memory_size: GIB }), null)).toBe('accepted');
    expect(await outcome(machineWith(qemu, UNPATCHED), filesWith())).toBe('accepted');
    expect(await outcome(machineWith(qemu, UNPATCHED), null)).toContain('boots the kernel unpatched');
    expect(await outcome(machineWith(qemu, FOREIGN), filesWith())).toContain('RTMR1 mismatch');
    expect(await outcome(machineWith({}, UNPATCHED), filesWith())).toContain('RTMR1 mismatch');
    expect(await outcome(machineWith({ ...qemu, ...NO_DOCUMENT }, UNPATCHED), readOnce({}))).toBe('accepted');
    const normalized = readOnce({ isKernelNormalized: true, unpatchedKernel: undefined as never });
    expect(await outcome(machineWith({ ...qemu, ...NO_DOCUMENT }, FOREIGN), normalized)).toContain('RTMR1 mismatch');
  });

  it('are needed again by a launch that passed with them', async () => {
    const machine = machineWith(NO_DOCUMENT);
    expect(await outcome(machine, filesWith())).toBe('accepted');
    expect(await outcome(machine, UNREADABLE)).toBe('no such files');
  });
});

it('a launch that passed lets none pass that differs in a register or in the log of its tables', async () => {
  const machine = machineWith();
  const { report, log } = machine;
  expect([await outcome(machine, null), await outcome(machine, null)]).toEqual(['accepted', 'accepted']);
  expect(await outcome({ ...machine, report: { ...report, mrTd: sha384() } }, null)).toContain('MRTD mismatch');
  for (const register of [0, 1, 2]) {
    const rtmrs = report.rtmrs.with(register, sha384()) as unknown as typeof report.rtmrs;
    expect(await outcome({ ...machine, report: { ...report, rtmrs } }, null)).toContain(`RTMR${register} mismatch`);
  }
  const otherTables = log.map((event) => ({ ...event, digest: sha384() }));
  expect(await outcome({ ...machine, log: otherTables }, null)).toContain('RTMR0 mismatch');
  const noTables = log.map((event) => ({ ...event, eventPayload: Buffer.alloc(1) }));
  const lite = machineWith({ tdx_attestation_variant: 'lite' });
  expect(await outcome(lite, null)).toBe('accepted');
  expect(await outcome({ ...lite, log: noTables }, null)).toContain('0 events with ACPI tables');
});

it('a launch that passed only with unchecked tables does not pass where they are checked', async () => {
  const { report, log, image } = machineWith();
  const claimed = { ...image, vmConfig: image.vmConfig.replace('"cpu_count":2', '"cpu_count":3') };
  const lenient = { files: null, insecureAnyAcpiTables: new Set([image.hash]) };
  expect(await checkTdxLaunch(report, log, claimed, lenient)).toEqual(['acpi-tables']);
  expect(await outcome({ report, log, image: claimed }, null)).toMatch(/^acpi-\w+ mismatch/);
});

describe('the log of the ACPI tables', () => {
  type Edit = (log: TdxEvent[]) => TdxEvent[];
  const withAll =
    (more: Partial<TdxEvent>): Edit =>
    (log) =>
      log.map((event) => ({ ...event, ...more }));
  const withFirst =
    (more: Partial<TdxEvent>): Edit =>
    (log) =>
      log.with(0, { ...(log[0] as TdxEvent), ...more });
  const NO_DIGEST = { digest: new Uint8Array() };

  it.each<[string, variant: string, Edit, expected: string]>([
    ['in another order', 'legacy', (log) => log.toReversed(), 'accepted'],
    ['beside other events', 'lite', (log) => [...log, ...withAll({ eventPayload: Buffer.alloc(1) })(log)], 'accepted'],
    ['without names', 'legacy', withAll({ event: '' }), 'accepted'],
    ['without names', 'lite', withAll({ event: '' }), 'no digest of acpi-loader'],
    ['without one name', 'legacy', withFirst({ event: '' }), 'no digest of acpi-loader'],
    ['without digests', 'legacy', withAll(NO_DIGEST), 'accepted'],
    ['without digests', 'lite', withAll(NO_DIGEST), 'no digest of acpi-loader'],
    ['without one digest', 'legacy', withFirst(NO_DIGEST), 'no digest of acpi-loader'],
    ['twice', 'lite', (log) => [...log, ...log], 'has 6 events with ACPI tables'],
    ['as it is', 'other', (log) => log, 'is neither lite nor legacy'],
  ])('%s, on variant %s', async (_, variant, edit, expected) => {
    const machine = machineWith({ tdx_attestation_variant: variant });
    const text = expected === 'accepted' ? /^accepted$/ : expected;
    expect(await outcome({ ...machine, log: edit(machine.log) }, null)).toMatch(text);
  });
});
