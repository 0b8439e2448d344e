import { describe, expect, it } from 'vitest';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { checkedSnpImage, parseSnpImage } from '../../../src/attestation/launch/snp-document.ts';
import { checkSnpLaunch } from '../../../src/attestation/launch/snp-launch.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { checkTdxLaunch, type Unchecked } from '../../../src/attestation/launch/tdx-launch.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { parseSnpReport } from '../../../src/attestation/sev-snp/report.ts';
import { type TdReport, tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { cborBytes, cborMap, cborText, cborUint } from '../../../src/lib/encoding/cbor-write.ts';
import { ImageFolder } from '../../../src/verifier/images/image-folder.ts';
import { createMachine } from '../../../src/simulator/machines.ts';
import { developmentOsImage } from '../../../src/simulator/os-image.ts';
import { imageWith, METADATA, UNPATCHED_RTMR1 } from '../../support/images/image-variants.ts';
import { hashOf, type ImageFiles, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { hex, unhex, vector } from '../../support/vectors.ts';

const V3 = parseTdxImage(vector('images/image/measurement.tdx.cbor'));
const SNP = parseSnpImage(vector('images/image/measurement.snp.cbor'));
const TWICE = `${METADATA.cmdline} dstack.rootfs_hash=${'44'.repeat(32)}`;
const NO_FILES = { files: null, insecureAnyAcpiTables: new Set<string>() };
const open = (image: ImageFiles): Promise<ImageFolder> => ImageFolder.open(temporaryFolder(image));
const record = (fields: Readonly<Record<string, Uint8Array>>): Uint8Array =>
  cborMap(Object.entries(fields).map(([key, value]) => [cborText(key), value]));

/** The document of the small image in the layout of version 4. */
function documentOf(image: Readonly<Record<string, Uint8Array>> = {}, version = 4): Uint8Array {
  return record({
    version: cborUint(version),
    image: record({
      cmdline: cborText(METADATA.cmdline),
      kernel_authenticode: cborBytes(V3.kernel),
      initrd_sha384: cborBytes(V3.initrd),
      ...image,
    }),
    tdvf: record({
      ovmf: cborText('pre202505'),
      mrtd: record({ single_pass: cborBytes(V3.mrtd.singlePass), two_pass: cborBytes(V3.mrtd.twoPass) }),
      td_hob: cborBytes(unhex('80100904000609020b021010')),
    }),
  });
}

describe('the TDX document', () => {
  it('measures the same in versions 3 and 4', () => {
    expect(parseTdxImage(documentOf())).toEqual(V3);
    expect(() => parseTdxImage(documentOf({ cmdline: cborText(METADATA.cmdline.padEnd(2048)) }))).not.toThrow();
  });

  it.each([
    [/longer than 2048 bytes/, { cmdline: cborText(`${METADATA.cmdline.padEnd(2047)}é`) }],
    [/no dstack.rootfs_hash/, { cmdline: cborText('console=ttyS0 dstack.rootfs_hash=33') }],
    [/more than once/, { cmdline: cborText(TWICE) }],
    [/neither true nor false/, { kernel_header_normalized: cborUint(1) }],
  ])('is refused: %s', (message, image) => {
    expect(() => parseTdxImage(documentOf(image))).toThrow(message);
  });

  it.each([2, 5])('of version %i is named as such', (version) => {
    expect(() => parseTdxImage(documentOf({}, version))).toThrow(`unsupported version ${version} (supported: 3, 4)`);
    expect(() => parseSnpImage(documentOf({}, version))).toThrow(`unsupported version ${version} (supported: 3)`);
  });
});

it('a second root file system is refused on SEV-SNP and in the files of an image too', async () => {
  expect(() => checkedSnpImage({ ...SNP, commandLine: TWICE })).toThrow(/more than once/);
  const folder = await open(imageWith({ cmdline: TWICE }));
  await expect(folder.tdxImage(folder.hash, 2 ** 31)).rejects.toThrow(/more than once/);
});

describe('a TDX guest', () => {
  /** @param rtmr1 by default that of the patched kernel on a large machine */
  async function check(
    image: ImageFiles,
    from: 'document' | 'files' | 'both',
    shape: object,
    rtmr1?: string,
  ): Promise<readonly Unchecked[]> {
    const base64 = (name: string): string => Buffer.from(image[name] ?? []).toString('base64');
    const document = { checksum_file: base64('sha256sum.txt'), measurement: base64('measurement.tdx.cbor') };
    const vmConfig = JSON.stringify({
      cpu_count: 2,
      memory_size: 2 ** 32,
      ...shape,
      tdx_measurement: from === 'files' ? null : document,
    });
    const fields = vmConfigFields(vmConfig);
    const booted = tdxRegisters(V3, tdxMachineOf(fields), acpiDigests(machineShapeOf(fields)));
    const rtmrs: TdReport['rtmrs'] = [
      booted.rtmr0,
      rtmr1 === undefined ? booted.rtmr1 : unhex(rtmr1),
      booted.rtmr2,
      new Uint8Array(48),
    ];
    const files = from === 'document' ? null : await open(image);
    return checkTdxLaunch(
      { mrTd: booted.mrtd, rtmrs } as TdReport,
      [],
      { hash: hashOf(image), vmConfig },
      { ...NO_FILES, files },
    );
  }

  it.each([{ memory_size: 2 ** 30 }, {}, { qemu_version: '10.2.0' }])(
    'measures a normalized kernel as shipped: %j',
    async (shape) => {
      const image = imageWith({ kernel_header_normalized: true });
      expect(await check(image, 'files', shape, UNPATCHED_RTMR1)).toEqual([]);
      await expect(check(image, 'files', shape)).rejects.toMatchObject({ code: 'RTMR1_MISMATCH' });
    },
  );

  it.each([2 ** 30, 2 ** 32])('measures an older kernel as shipped from QEMU 10.2 on, with %i bytes', async (size) => {
    const on = (qemu: string, from: 'document' | 'files' | 'both', rtmr1 = UNPATCHED_RTMR1): Promise<unknown> =>
      check(SMALL_IMAGE, from, { memory_size: size, qemu_version: qemu }, rtmr1);
    expect([await on('10.2.0', 'files'), await on('11.0.0', 'both')]).toEqual([[], []]);
    await expect(on('10.1.9', 'files')).rejects.toMatchObject({ code: 'RTMR1_MISMATCH' });
    await expect(on('10.2.0', 'both', '00'.repeat(48))).rejects.toMatchObject({ code: 'RTMR1_MISMATCH' });
    await expect(on('10.2.0', 'document')).rejects.toThrow(/QEMU 10.2 .* the files of the image are needed/);
  });

  it('with a document of an unknown version is verified from the files', async () => {
    const image = imageWith({}, { 'measurement.tdx.cbor': documentOf({}, 5) });
    expect(await check(image, 'both', {})).toEqual([]);
    await expect(check(image, 'both', {}, UNPATCHED_RTMR1)).rejects.toMatchObject({ code: 'RTMR1_MISMATCH' });
    await expect(check(image, 'document', {})).rejects.toThrow(
      /unsupported version 5 .* files of the image are needed/,
    );
  });
});

it('SEV firmware that is not listed is taken from the listed document, which must fit the other files', async () => {
  const unlisted = async (files: ImageFiles): Promise<unknown> =>
    (
      await open({ ...imageWith({ 'bios-sev': 'ovmf-sev.fd' }, files), 'ovmf-sev.fd': Buffer.from('anything') })
    ).snpImage();
  expect(await unlisted({})).toEqual(SNP);
  await expect(unlisted({ bzImage: Buffer.from('another') })).rejects.toMatchObject({ code: 'IMAGE_HASH_MISMATCH' });
});

describe('a simulated guest', () => {
  const seed = new Uint8Array(32).fill(7);
  async function launch(name: 'tdx' | 'sev-snp', config: Readonly<Record<string, unknown>>): Promise<unknown> {
    const hash = String(config['os_image_hash']);
    const { evidence } = createMachine(name, {
      seed,
      clock: () => 1_790_000_000,
      imageHash: unhex(hash),
      vmConfig: JSON.stringify(config),
      appId: seed.subarray(0, 20),
      composeHash: seed,
      instanceId: new Uint8Array(),
      keyProvider: { name: 'kms', id: hex(seed) },
      eventVersion: 1,
    });
    const { platform, stack } = await evidence.attest(new Uint8Array(64));
    const image = { hash, vmConfig: stack.config };
    if (platform.kind === 'sev-snp') return checkSnpLaunch(parseSnpReport(platform.report), image);
    if (platform.kind !== 'tdx') throw new Error(platform.kind);
    return checkTdxLaunch(tdReportOf(platform.quote), platform.eventLog, image, NO_FILES);
  }

  it.each([3, 4] as const)('is verified by its TDX document of version %i', async (version) => {
    expect(await launch('tdx', developmentOsImage(seed, version).tdx)).toEqual([]);
  });

  it('may have any memory size if its document says that the kernel is normalized', async () => {
    const small = (version: 3 | 4): Promise<unknown> =>
      launch('tdx', { ...developmentOsImage(seed, version).tdx, memory_size: 2 ** 30 });
    expect(await small(4)).toEqual([]);
    await expect(small(3)).rejects.toThrow(/memory_size/);
  });

  it('is verified by its SEV-SNP document, with no features but SNPActive and Secure TSC', async () => {
    const { snp } = developmentOsImage(seed);
    const withFeatures = (features: number): Promise<unknown> => {
      const document = { ...(JSON.parse(String(snp['sev_snp_measurement'])) as object), guest_features: features };
      return launch('sev-snp', { ...snp, sev_snp_measurement: JSON.stringify(document) });
    };
    for (const features of [1, 0x201]) await expect(withFeatures(features)).resolves.toBeUndefined();
    await expect(withFeatures(0x21)).rejects.toThrow(/0x21, with DebugSwap/);
    for (const features of [3, 0x21, 0x200, 0x221, 2 ** 32 + 1, 2 ** 32 + 0x201])
      await expect(withFeatures(features)).rejects.toMatchObject({ code: 'SNP_FEATURES_NOT_ALLOWED' });
  });
});
