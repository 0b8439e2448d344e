import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { judgeEvidence, knownImages, recordedSources } from '../../../src/attestation/index.ts';
import { replayPcr } from '../../../src/attestation/tpm/pcrs.ts';
import { withPublished } from '../../../src/attestation/verdict/published.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentGcpPcr0 } from '../../../src/simulator/gcp/gcp-firmware.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { plainBoot, withVtpm } from '../../support/attestation/with-vtpm.ts';
import { verify } from '../../support/cli/machines.ts';
import { createWorkspace, IMAGE, launchMeasurements, machineOf, NOW } from '../../support/development-kms.ts';
import { app, naming, otherImage } from '../../support/kms/callers.ts';
import { ANYWHERE } from '../../support/verifier/one-check.ts';

const { directory } = createWorkspace();
afterAll(() => rmSync(directory, { recursive: true }));
const at = (name: string): string => join(directory, name);
const trust = {
  roots: Object.values(DEVELOPMENT_ROOT_FILES).map(at),
  collateral: at('collateral.json'),
  knownMeasurements: at('images.json'),
  gcpPcr0: [hex(developmentGcpPcr0())],
};
const reportData = new Uint8Array(64).fill(1);
const { mrtd, rtmr1, rtmr2 } = launchMeasurements(IMAGE);
const REGISTERS = { pcr2: hex(replayPcr(plainBoot(IMAGE).map((digest) => ({ pcrIndex: 2, digest })))), rtmr1, rtmr2 };
const honest = withVtpm(machineOf(app), plainBoot(IMAGE));
const foreign = withVtpm(machineOf(app, { imageHash: otherImage, ...naming(IMAGE) }), plainBoot(IMAGE));

async function byCommand(machine: EvidenceSource, osImage: string) {
  writeFileSync(at('evidence'), encodeAttestation(await machine.attest(reportData)));
  const { lines } = await verify({ trust }, at('evidence'), { osImage, at: String(NOW), json: true });
  return JSON.parse(lines.join(''));
}

/** The library's verdict. The command reads the list with another reader, and must agree. */
async function verdictOn(machine: EvidenceSource, launches: object[]) {
  const list = JSON.stringify({ [hex(IMAGE)]: launches });
  writeFileSync(trust.knownMeasurements, list);
  const command = await byCommand(machine, hex(IMAGE));
  const verdict = await judgeEvidence(readFileSync(at('evidence')), {
    at: new Date(NOW * 1000),
    roots: trust.roots.map((path) => readFileSync(path)),
    sources: recordedSources(readFileSync(trust.collateral)),
    images: { ...knownImages(list), gcpFirmware: trust.gcpPcr0 },
    expected: {
      reportData,
      composeHash: app.composeHash,
      osImageHash: IMAGE,
      ...ANYWHERE,
      accept: ['simulated', 'unpinned-kms'],
    },
  });
  expect([command.accepted, command.imageVouchedBy]).toEqual([verdict.accepted, verdict.imageVouchedBy]);
  return verdict;
}

it.each([
  ['nothing', [], 'vtpm', ", only Google's vTPM vouches for the image"],
  [
    'the registers of its disk',
    [REGISTERS],
    'vtpm',
    ", only Google's vTPM vouches for the firmware that measured the image",
  ],
  ['its firmware too', [{ ...REGISTERS, mrtd }], 'tee', ', UEFI variables and ACPI tables not checked'],
  [
    'other firmware too',
    [REGISTERS, { ...REGISTERS, mrtd: rtmr1 }],
    'vtpm',
    ", only Google's vTPM vouches for the firmware that measured the image",
  ],
])(
  'an honest machine on GCP passes with %s listed, and the verdict says what it rests on',
  async (_, launches, by, says) => {
    const verdict = await verdictOn(honest, launches);
    expect(verdict).toMatchObject({ accepted: true, imageVouchedBy: by });
    expect(verdict.summary.split(', judged at')[0]).toBe(
      `SIMULATED, application and operating system as expected, connection not checked${says}`,
    );
  },
);

it.each([
  ['an add-on', withVtpm(machineOf(app), [...plainBoot(IMAGE), otherImage]), [], 'PCR 2 has 5 events'],
  ['other registers than are listed', foreign, [REGISTERS], 'they differ in rtmr1, rtmr2'],
  ['other firmware than is listed', honest, [{ ...REGISTERS, mrtd: rtmr1 }], 'they differ in mrtd'],
  ['the hash of an image for plain TDX', foreign, [launchMeasurements(IMAGE)], 'an image of another platform'],
])('a machine with %s is refused', async (_, machine, launches, reason) => {
  const verdict = await verdictOn(machine, launches);
  expect(verdict.summary).toMatch(new RegExp(`^REFUSED IMAGE_HASH_MISMATCH: .*${reason}`));
  expect(verdict).not.toHaveProperty('imageVouchedBy');
});

it("the hash of an image's folder does not pass as a kernel's digest", async () => {
  const checksums = `${hex(sha256('{}'))}  metadata.json\n`;
  mkdirSync(at('image'));
  writeFileSync(at('image/metadata.json'), '{}');
  writeFileSync(at('image/sha256sum.txt'), checksums);
  const impostor = withVtpm(machineOf(app), plainBoot(sha256(checksums)));
  expect((await byCommand(impostor, at('image'))).reason).toContain('an image of another platform');
});

it('a misspelt mrtd is an error, and not a check that is left out', () => {
  expect(() => knownImages({ [hex(IMAGE)]: [{ ...REGISTERS, mr_td: mrtd }] })).toThrow('has mr_td');
});

it('options never widen the platforms of an expect file, nor the file those of options', () => {
  expect(() => withPublished({ gcpProjects: ['7'] }, { platforms: ['tdx', 'gcp-tdx'] }, null)).toThrow('already names');
  expect(withPublished({ platforms: ['tdx', 'gcp-tdx'] }, { gcpProjects: ['7'] }, null).platforms).toEqual(['gcp-tdx']);
});
