import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { verifyAttestation } from '../../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import type { ImageRules, SnpLaunch, TdxLaunch } from '../../../src/attestation/appraisal/known-images.ts';
import { verifyImage } from '../../../src/kms/admission/verify-image.ts';
import {
  evidenceCertificates,
  evidenceCollateral,
  evidenceIndex,
  evidenceRoots,
} from '../../support/attestation/evidence-index.ts';
import { hex, vector } from '../../support/vectors.ts';

const GOOGLE = '0cca9ec161b09288802e5a112255d21340ed5b797f5fe29cecccfd8f67b9f802';
/** Third event of PCR 2 in the recorded firmware log (notes/attestation.md section 2.5). */
const UKI = '9ab14a46f858662a89adc102d2a57a13f52f75c1769d65a4c34edbbfc8855f0f';
const HASH = '05'.repeat(32);

async function verified(file: string): Promise<VerifiedAttestation> {
  const options = {
    now: evidenceIndex.made_at,
    roots: evidenceRoots,
    collateral: evidenceCollateral(),
    certificates: evidenceCertificates(),
    cache: new VerifierCache(),
  };
  return verifyAttestation(decodeAttestation(vector(`evidence/${file}`)), options);
}

const [tdx, gcp, nitro, snp] = (await Promise.all(
  ['tdx.bin', 'gcp-tdx.stripped.bin', 'nitro.bin', 'sev-snp.bin'].map(verified),
)) as [VerifiedAttestation, VerifiedAttestation, VerifiedAttestation, VerifiedAttestation];
const knowing = (
  launches: readonly (TdxLaunch | SnpLaunch)[],
  gcpFirmware: readonly string[] = [GOOGLE],
): ImageRules => ({
  known: { launchMeasurements: (hash) => (hash === HASH ? launches : []) },
  gcpFirmware,
  files: null,
  insecureAnyAcpiTables: new Set(),
});
const refusal = (code: string) =>
  expect.objectContaining({
    name: 'AppraisalError',
    code,
    message: 'Failed to verify os image hash: Failed to verify os image hash',
  });
const sha256 = (bytes: Uint8Array | string): string => createHash('sha256').update(bytes).digest('hex');

const PLAIN_LIST = (hash: string): string => `${'00'.repeat(32)}  disk.raw\n${hash}  measurement.gcp.cbor\n`;

/**
 * An image document as made by a build: `measurement.gcp.cbor`, and the list of checksums whose hash identifies the
 * image.
 */
function gcpImage({
  uki = UKI,
  cbor,
  list = PLAIN_LIST,
}: { uki?: string; cbor?: string; list?: (hash: string) => string } = {}) {
  const measurement = Buffer.from(cbor ?? `a26776657273696f6e0168756b695f617574685820${uki}`, 'hex');
  const checksums = list(sha256(measurement));
  const document = {
    checksum_file: Buffer.from(checksums).toString('base64'),
    measurement: measurement.toString('base64'),
  };
  return { hash: sha256(checksums), document, vmConfig: JSON.stringify({ gcp_measurement: document }) };
}

describe('plain TDX and SEV-SNP: launch measurements registered for the image', () => {
  const registersOf = ({ platform }: VerifiedAttestation): TdxLaunch => {
    if (platform.kind !== 'tdx') throw new Error('not TDX');
    const [rtmr0, rtmr1, rtmr2] = platform.report.rtmrs.map(hex) as [string, string, string];
    return { mrtd: hex(platform.report.mrTd), rtmr0, rtmr1, rtmr2 };
  };
  const digestOf = ({ platform }: VerifiedAttestation): SnpLaunch => {
    if (platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
    return { measurement: hex(platform.report.measurement) };
  };
  const image = { hash: HASH, vmConfig: '' };

  it('accepts those listed, among others', async () => {
    const rules = knowing([
      digestOf(snp),
      { ...registersOf(tdx), rtmr2: '00'.repeat(48) },
      registersOf(tdx),
      { measurement: '00'.repeat(48) },
    ]);
    await expect(verifyImage(tdx, image, rules, 'app')).resolves.toEqual([]);
    await expect(verifyImage(snp, image, rules, 'app')).resolves.toEqual([]);
  });

  it.each(['mrtd', 'rtmr0', 'rtmr1', 'rtmr2'] as const)('every register counts: %s', async (register) => {
    const others = knowing([{ ...registersOf(tdx), [register]: '00'.repeat(48) }]);
    await expect(verifyImage(tdx, image, others, 'app')).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
  });

  it('refuses another launch digest, and an image that is listed for the other platform only', async () => {
    await expect(verifyImage(snp, image, knowing([{ measurement: '00'.repeat(48) }]), 'app')).rejects.toEqual(
      refusal('IMAGE_HASH_MISMATCH'),
    );
    await expect(verifyImage(snp, image, knowing([registersOf(tdx)]), 'app')).rejects.toEqual(
      refusal('IMAGE_NOT_VERIFIABLE'),
    );
    await expect(verifyImage(tdx, image, knowing([digestOf(snp)]), 'app')).rejects.toEqual(
      refusal('IMAGE_NOT_VERIFIABLE'),
    );
  });

  it.each([
    ['tdx', tdx],
    ['gcp-tdx', gcp],
    ['sev-snp', snp],
  ])('refuses %s that names no image', async (_, attested) => {
    const judged = verifyImage(attested, { hash: '', vmConfig: '' }, knowing([]), 'app');
    await expect(judged).rejects.toEqual(refusal('IMAGE_NOT_VERIFIABLE'));
  });
});

it.each([
  ['app', true, 'IMAGE_NOT_VERIFIABLE'],
  ['app', false, 'accepted'],
  ['kms', true, 'accepted'],
] as const)(
  'an unlisted image of role %s on GCP, with registers of others listed: %s',
  async (as, isListed, outcome) => {
    const rules = knowing([]);
    const known = { ...rules.known, listsGcpImage: () => isListed };
    const checked = verifyImage(gcp, gcpImage(), { ...rules, known }, as);
    expect(
      await checked.then(
        () => 'accepted',
        ({ code }) => code,
      ),
    ).toBe(outcome);
  },
);

describe('GCP: firmware and kernel image in the vTPM', () => {
  const judge = (image: { hash: string; vmConfig: string }, firmware?: string[]) =>
    verifyImage(gcp, image, knowing([], firmware), 'app');

  it('accepts the kernel image that the document of the image names', async () => {
    await expect(judge(gcpImage())).resolves.toEqual([]);
  });

  it('accepts only firmware that is configured', async () => {
    await expect(judge(gcpImage(), ['00'.repeat(32), GOOGLE])).resolves.toEqual([]);
    await expect(judge(gcpImage(), ['00'.repeat(32)])).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
  });

  it.each<[string, { hash: string; vmConfig: string }]>([
    ['another kernel image', gcpImage({ uki: '00'.repeat(32) })],
    ['the document of another image', { ...gcpImage(), hash: HASH }],
    [
      'a measurement the checksum file has another hash for',
      gcpImage({ list: () => `${'00'.repeat(32)}  measurement.gcp.cbor\n` }),
    ],
  ])('refuses %s', async (_, image) => {
    await expect(judge(image)).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
  });

  const { hash, document } = gcpImage();
  const configured = (value: unknown) => ({ hash, vmConfig: JSON.stringify({ gcp_measurement: value }) });
  it.each<[string, { hash: string; vmConfig: string }]>([
    ['a document that is text', configured(JSON.stringify(document))],
    ['no measurement', configured({ checksum_file: document.checksum_file })],
    ['a checksum file that is not base64', configured({ ...document, checksum_file: '***' })],
    [
      'base64 without padding',
      configured({ ...document, measurement: document.measurement.replace(/=*$/, '').padEnd(3, 'A').slice(0, -1) }),
    ],
    ['an endless checksum file', configured({ ...document, checksum_file: 'A'.repeat(90_000) })],
    ['a list without the file', gcpImage({ list: (sum) => `${sum}  measurement.tdx.cbor\n` })],
    [
      'a list with the file twice',
      gcpImage({ list: (sum) => `${sum}  measurement.gcp.cbor\n${sum}  measurement.gcp.cbor\n` }),
    ],
    ['a list with a hash that is none', gcpImage({ list: () => 'abc  measurement.gcp.cbor\n' })],
    ['another version', gcpImage({ cbor: `a26776657273696f6e0268756b695f617574685820${UKI}` })],
    ['a digest of 31 bytes', gcpImage({ cbor: `a26776657273696f6e0168756b695f61757468581f${UKI.slice(2)}` })],
    ['no map', gcpImage({ cbor: '01' })],
    ['no CBOR', gcpImage({ cbor: 'ff' })],
    ['trailing bytes', gcpImage({ cbor: `a26776657273696f6e0168756b695f617574685820${UKI}00` })],
  ])('cannot verify with %s', async (_, image) => {
    await expect(judge(image)).rejects.toEqual(refusal('IMAGE_NOT_VERIFIABLE'));
  });

  describe('an image that is named after its kernel image', () => {
    const bare = (named: string) => ({ hash: named, vmConfig: `{"spec_version":2,"os_image_hash":"${named}"}` });

    it('needs no document', async () => {
      await expect(judge(bare(UKI))).resolves.toEqual([]);
      await expect(judge({ hash: UKI, vmConfig: '{"gcp_measurement":null}' })).resolves.toEqual([]);
    });

    it('needs known firmware', async () => {
      await expect(judge(bare(UKI), ['00'.repeat(32)])).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
    });

    it('is none of the other events of the log', async () => {
      if (gcp.platform.kind !== 'gcp-tdx') throw new Error('not GCP');
      const others = gcp.platform.tpm.eventLog.map(({ digest }) => hex(digest)).filter((digest) => digest !== UKI);
      expect(others.length).toBeGreaterThan(3);
      for (const digest of others) await expect(judge(bare(digest))).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
    });

    it('is not an image whose document the host dropped', async () => {
      await expect(judge(bare(hash))).rejects.toMatchObject({
        code: 'IMAGE_HASH_MISMATCH',
        cause: {
          message: expect.stringContaining(`is ${UKI}, not ${hash}, and the VM configuration has no gcp_measurement`),
        },
      });
    });

    it('cannot be claimed with a document that the host added', async () => {
      await expect(judge({ ...gcpImage(), hash: HASH })).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
      await expect(judge({ ...gcpImage(), hash: UKI })).rejects.toEqual(refusal('IMAGE_HASH_MISMATCH'));
    });

    it.each([[{}], [''], [false], [0], [[]]])('does not take %j for a missing document', async (value) => {
      await expect(judge({ ...configured(value), hash: UKI })).rejects.toEqual(refusal('IMAGE_NOT_VERIFIABLE'));
    });

    it('is no name for a machine without a vTPM', async () => {
      for (const other of [tdx, snp])
        await expect(verifyImage(other, bare(UKI), knowing([]), 'app')).rejects.toEqual(
          refusal('IMAGE_NOT_VERIFIABLE'),
        );
    });
  });

  it('cannot verify without an event of the kernel image', async () => {
    if (gcp.platform.kind !== 'gcp-tdx') throw new Error('not GCP');
    const { tpm } = gcp.platform;
    const without = {
      ...gcp,
      platform: { ...gcp.platform, tpm: { ...tpm, eventLog: tpm.eventLog.filter(({ pcrIndex }) => pcrIndex !== 2) } },
    };
    for (const image of [gcpImage(), { hash: UKI, vmConfig: '' }])
      await expect(verifyImage(without, image, knowing([]), 'app')).rejects.toEqual(refusal('IMAGE_NOT_VERIFIABLE'));
  });

  it('a configuration that cannot be read is no verdict about the image', async () => {
    await expect(judge({ hash, vmConfig: 'x' })).rejects.toEqual(
      expect.objectContaining({ name: 'VerificationError', code: 'VM_CONFIG_MALFORMED' }),
    );
  });
});

it('a Nitro Enclave has been judged by then', async () => {
  await expect(verifyImage(nitro, { hash: '', vmConfig: '' }, knowing([]), 'app')).resolves.toEqual([]);
});
