import { describe, expect, it } from 'vitest';
import { checkImage } from '../../../src/attestation/appraisal/image.ts';
import {
  GCP_FIRMWARE_PCR0,
  type ImageRules,
  knownImages,
  type Launch,
  NO_KNOWN_IMAGES,
} from '../../../src/attestation/appraisal/known-images.ts';
import type { NamedImage } from '../../../src/attestation/appraisal/named-image.ts';
import { shownBootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { SeenImages } from '../../../src/kms/admission/seen-images.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { plainBoot, SEPARATOR } from '../../support/attestation/with-vtpm.ts';
import { gcp, nitro, nitroTpm, rulesOf, snp, tdx, verified } from '../../support/kms/callers.ts';
import { hex, unhex } from '../../support/vectors.ts';

const [onTdx, onGcp, enclave, onNitroTpm, onSnp] = [
  await verified(tdx()),
  await verified(gcp()),
  await verified(nitro()),
  await verified(nitroTpm()),
  await verified(snp()),
];
const infoOf = (machine: VerifiedAttestation) => shownBootInfo(machine, { view: 'runtime' });
const namedBy = (machine: VerifiedAttestation): NamedImage => ({
  hash: infoOf(machine).osImageHash,
  vmConfig: machine.attestation.stack.config,
});
const simulated = rulesOf({}).rules.images as ImageRules;

describe.each([
  ['TDX', onTdx, 'tee'],
  ['GCP', onGcp, 'gcp-vtpm'],
  ['a Nitro Enclave', enclave, 'tee'],
  ['a NitroTPM', onNitroTpm, 'nitro-tpm'],
  ['SEV-SNP', onSnp, 'tee'],
])('on %s', (_, machine, basis) => {
  const check = (more: Partial<NamedImage>) =>
    checkImage(machine.platform, { ...namedBy(machine), ...more }, simulated);

  it(`the image of the machine is accepted on the basis ${basis}, and no other`, async () => {
    expect(await check({})).toEqual({ basis, unchecked: [] });
    await expect(check({ hash: 'ee'.repeat(32) })).rejects.toMatchObject({ code: expect.stringMatching(/^IMAGE_/) });
    await expect(check({ hash: '' })).rejects.toThrow('names no os_image_hash');
  });
});

it('a NitroTPM must have the boot PCRs of the document that it brings', async () => {
  const { platform } = onNitroTpm;
  if (platform.kind !== 'aws-nitro-tpm') throw new Error('no NitroTPM');
  const document = { ...platform.document, pcrs: new Map(platform.document.pcrs).set(4, new Uint8Array(48)) };
  await expect(checkImage({ ...platform, document }, namedBy(onNitroTpm), simulated)).rejects.toThrow(
    'boot PCR digest',
  );
});

describe('on GCP, an image that is named after its kernel', () => {
  const { platform } = onGcp;
  if (platform.kind !== 'gcp-tdx') throw new Error('not GCP');
  const UKI = sha256('a kernel image');
  const HASH = hex(UKI);
  const register = (byte: number): Uint8Array => new Uint8Array(48).fill(byte);
  const [mrtd, rtmr0, rtmr1, rtmr2, other] = [1, 2, 3, 4, 9].map((byte) => hex(register(byte))) as [
    string,
    ...string[],
  ];
  const ofGcp = { pcr2: HASH, rtmr1, rtmr2 } as Launch;
  const ofTdx = { mrtd, rtmr0, rtmr1, rtmr2 } as Launch;

  interface Case {
    readonly listed?: readonly Launch[];
    readonly rules?: Partial<ImageRules>;
    readonly image?: Partial<NamedImage>;
    readonly events?: readonly Uint8Array[];
    readonly lastRegister?: Uint8Array;
  }

  function outcome({ listed, rules, image, events = plainBoot(UKI), lastRegister = register(4) }: Case) {
    const rtmrs = [register(2), register(3), lastRegister, register(0)] as const;
    const pcrs = new Map([0, 2].map((index) => [index, index === 0 ? unhex(GCP_FIRMWARE_PCR0) : UKI]));
    const eventLog = [{ pcrIndex: 0, digest: UKI }, ...events.map((digest) => ({ pcrIndex: 2, digest }))];
    const evidence = { kind: 'gcp-tdx', report: { mrTd: register(1), rtmrs }, tpm: { pcrs, eventLog } } as const;
    const known = listed === undefined ? NO_KNOWN_IMAGES : knownImages({ [HASH]: listed, [HASH.slice(2)]: [] });
    return checkImage(evidence, { hash: HASH, vmConfig: '', ...image }, { ...known, ...rules }).then(
      ({ basis }) => `basis ${basis}.`,
      messageChain,
    );
  }

  it.each<[string, Case, string]>([
    ['no entry', {}, 'basis gcp-vtpm.'],
    ['an entry for another image only', { rules: knownImages({ [hex(SEPARATOR)]: [ofTdx] }) }, 'basis gcp-vtpm.'],
    ['no entry where one is required', { rules: { requiresGcpRegisters: true } }, 'no registers for GCP are listed'],
    ['an entry', { listed: [ofGcp], rules: { requiresGcpRegisters: true } }, 'basis gcp-vtpm-and-rtmrs.'],
    ['an entry with the firmware', { listed: [ofGcp, { ...ofGcp, mrtd }] }, 'basis gcp-tee.'],
    ['an entry whose firmware is undefined', { listed: [{ ...ofGcp, mrtd: undefined as never }] }, 'and-rtmrs.'],
    ['an entry for plain TDX', { listed: [{ measurement: mrtd }, ofTdx] }, 'basis gcp-tee.'],
    [
      'an empty RTMR2',
      { listed: [{ ...ofGcp, mrtd, rtmr2: hex(register(0)) }], lastRegister: register(0) },
      'basis gcp-vtpm.',
    ],
    ...['mrtd', 'pcr2', 'rtmr1', 'rtmr2'].map((name): [string, Case, string] => [
      `an entry with another ${name}`,
      { listed: [ofTdx, { ...ofGcp, [name]: other }] },
      `they differ in ${name}`,
    ]),
    [
      'several entries that differ',
      {
        listed: [
          { pcr2: other, rtmr1: other, rtmr2 },
          { ...ofGcp, rtmr2: other },
          { ...ofGcp, pcr2: other, mrtd: other },
        ] as Launch[],
      },
      'they differ in rtmr2',
    ],
    ['an entry for another machine of plain TDX', { listed: [{ ...ofTdx, rtmr0: mrtd }] }, 'of another platform'],
    ['tables that may be any', { rules: { insecureAnyAcpiTables: new Set([HASH]) } }, 'of another platform'],
    ['the compose hash of an enclave', { image: { composeHash: HASH } }, 'of another platform'],
    ['files under that hash', { rules: { isNoKernelDigest: async () => true } }, 'of another platform'],
    ['no files under that hash', { rules: { isNoKernelDigest: async () => false } }, 'basis gcp-vtpm.'],
    ['a stub that omits the last event', { events: plainBoot(UKI).slice(0, 3) }, 'basis gcp-vtpm.'],
    ['no event of the kernel', { events: plainBoot(UKI).slice(0, 2) }, 'no event of a kernel image'],
    ['a driver before it', { events: plainBoot(UKI).with(0, UKI) }, 'does not start with the separator'],
    ['an add-on after it', { events: [...plainBoot(UKI), UKI] }, 'loaded more than its kernel image'],
  ])('with %s', async (_, given, expected) => {
    expect(await outcome(given)).toContain(expected);
  });

  it('is refused when the list of images cannot be read, and not taken for unlisted', async () => {
    const launchMeasurements = (_hash: string, mustBeSure?: boolean) =>
      mustBeSure ? expect.unreachable('unread') : [];
    expect(await outcome({ rules: { known: { launchMeasurements } } })).toContain('unread');
  });
});

it('on GCP, an image with a document may serve other platforms too, and must name the measured kernel', async () => {
  const { platform } = onGcp;
  if (platform.kind !== 'gcp-tdx') throw new Error('not GCP');
  const shared = { ...simulated, isNoKernelDigest: async () => true };
  expect(await checkImage(platform, namedBy(onGcp), shared)).toMatchObject({ basis: 'gcp-vtpm' });
  const eventLog = plainBoot(SEPARATOR).map((digest) => ({ pcrIndex: 2, digest }));
  await expect(checkImage({ ...platform, tpm: { ...platform.tpm, eventLog } }, namedBy(onGcp), shared)).rejects.toThrow(
    'the kernel image measured is not that of image',
  );
});

it('the KMS remembers the images that it has accepted, except on GCP', () => {
  const seen = new SeenImages();
  for (const machine of [onTdx, onGcp]) seen.add(infoOf(machine));
  expect([onTdx, onGcp, enclave].map((machine) => seen.has(namedBy(machine).hash))).toEqual([true, false, false]);
});
