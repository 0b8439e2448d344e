// Parts of a verdict that depend on each other: a sound one must not make up for another.
import { describe, expect, it, vi } from 'vitest';
import { knownImages, NO_KNOWN_IMAGES } from '../../../src/attestation/appraisal/known-images.ts';
import * as verification from '../../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { NO_SOURCES } from '../../../src/attestation/sources.ts';
import { checkOf } from '../../../src/attestation/verdict/check.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import * as gpu from '../../support/attestation/gpu-machine.ts';
import { IMAGE, launchMeasurements, machineOf, SEED } from '../../support/development-kms.ts';
import { APP, attestationOf, machineOn } from '../../support/verifier/machines.ts';
import { raCertificate } from '../../support/verifier/ra-certificate.ts';
import { rowOf, TRUST, verdictOn } from '../../support/verifier/verdicts.ts';

const MACHINE = machineOf(APP);
const ANSWER = Buffer.from(await attestationOf(MACHINE));
const RECORDED = await MACHINE.attest(new Uint8Array(64));
const QUOTE = RECORDED.platform.kind === 'tdx' ? RECORDED.platform.quote : new Uint8Array();
const OWN = (await raCertificate(MACHINE)).der;
const BORROWED = (await raCertificate({ ...MACHINE, attest: async () => RECORDED })).der;
const OTHER = '00'.repeat(32);
const images = knownImages({ [hex(IMAGE)]: [launchMeasurements(IMAGE)] });
const roots = developmentRoots(SEED);
const engine = { roots, cache: new VerifierCache() };
const codeOf = async (...given: Parameters<typeof verdictOn>) => (await verdictOn(...given)).refusal?.code;

describe("the server's key", () => {
  it.each([
    ['in DER', 'same-machine', ANSWER, OWN],
    ['in PEM', 'same-machine', ANSWER, certificatePem(OWN)],
    ['first in a file', 'same-machine', ANSWER, Buffer.from(certificatePem(OWN) + certificatePem(BORROWED))],
    ['with evidence for other data', 'key-refused', ANSWER, BORROWED],
    ['beside a quote alone', 'machine-unknown', QUOTE, OWN],
  ])('%s gives %s', async (_, value, evidence, serverCertificate) => {
    const { checks, tlsKey } = await verdictOn(evidence, { serverCertificate });
    expect([checkOf(checks, 'connection').value, tlsKey !== null]).toEqual([value, value === 'same-machine']);
  });

  it.each(['', '-----BEGIN CERTIFICATE-----\n?'])('is unreadable in %j', async (serverCertificate) => {
    await expect(verdictOn(ANSWER, { serverCertificate })).rejects.toMatchObject({ code: 'INPUT_UNREADABLE' });
  });

  it.each([{ accept: [] }, { expected: { composeHash: OTHER } }])(
    'is not given out with a refusal for %j',
    async (options) => {
      expect(await verdictOn(ANSWER, { serverCertificate: OWN, ...options })).toMatchObject({
        accepted: false,
        tlsKey: null,
      });
    },
  );

  it.each([
    ['UpToDate', 'key-refused'],
    ['OutOfDate', 'same-machine'],
  ])('attested under old firmware, on a machine that is %s, gives %s', async (now, value) => {
    const statuses = [now, 'OutOfDate'];
    const verify = verification.verifyAttestation;
    vi.spyOn(verification, 'verifyAttestation').mockImplementation(async (...given) => ({
      ...(await verify(...given)),
      tcbStatus: String(statuses.shift()),
    }));
    const tcb = { acceptedTcbStatuses: ['UpToDate', 'OutOfDate'] };
    const { checks } = await verdictOn(ANSWER, { serverCertificate: OWN, tcb });
    expect(checkOf(checks, 'connection').value).toBe(value);
  });
});

it("a service trusts its own roots, and applies SEV-SNP's minimum", async () => {
  const { machine } = machineOn('sev-snp');
  expect(await codeOf(QUOTE, { engine, roots: [] })).toBeUndefined();
  expect(await codeOf(machine, { engine })).toBeUndefined();
  expect(await codeOf(machine, { engine, sevSnpTcbRequirements: [] })).toBe('TCB_STATUS_NOT_ACCEPTED');
});

it('a quote alone shows its image, but no compose file or KMS', async () => {
  expect(await codeOf(QUOTE, { images, expected: { osImages: [OTHER, IMAGE] } })).toBeUndefined();
  expect(await codeOf(QUOTE, { expected: { composeHash: APP.composeHash } })).toBe('APPLICATION_NOT_MEASURED');
  expect(await codeOf(QUOTE, { expected: { kmsRoots: [new Uint8Array(91)] } })).toBe('KMS_ROOT_MISMATCH');
});

it('a forged quote is called forged, also without collateral', async () => {
  const forged = QUOTE.map((byte, at) => (at === 600 ? byte ^ 1 : byte));
  expect(await codeOf(QUOTE, { sources: NO_SOURCES })).toBe('COLLATERAL_UNAVAILABLE');
  expect(await codeOf(forged, { sources: NO_SOURCES })).toMatch(/SIGNATURE/);
});

it('an image that cannot be had hides no refusal, and a fault is no verdict', async () => {
  const after = (error: Error, expected = {}) => {
    const known = {
      launchMeasurements(): never {
        throw error;
      },
    };
    return codeOf(ANSWER, { images: { ...NO_KNOWN_IMAGES, known }, expected: { osImageHash: IMAGE, ...expected } });
  };
  const down = new CollateralError('COLLATERAL_UNAVAILABLE', 'down');
  expect(await after(down)).toBe('COLLATERAL_UNAVAILABLE');
  expect(await after(down, { composeHash: OTHER })).toBe('COMPOSE_HASH_MISMATCH');
  await expect(after(new Error('fault'), { composeHash: OTHER })).rejects.toThrow('fault');
});

const GPUS = gpu.testGpus(1);
const record = gpu.bootRecordOf(GPUS);
const WITH_GPU = Buffer.from(await gpu.answerWithGpus(gpu.machineWith([gpu.gpuEvent(record, 1)]), GPUS, { record }));
const CODE = { composeHash: gpu.COMPOSE_HASH, osImageHash: IMAGE };

it.each([
  ['all code is named', CODE, /^passed/, ['expected-code']],
  ['no image is named', { composeHash: gpu.COMPOSE_HASH }, /^warning/, ['unknown-code']],
  ['no compose file is named', { osImageHash: IMAGE }, /^warning/, ['unknown-code']],
  ['another number is expected', { ...CODE, gpus: 2 }, /^failed/, []],
  ['the machine is refused', { ...CODE, composeHash: OTHER }, /^not checked: .* has 1$/, []],
  ['a demand is not met', { ...CODE, connection: true }, /^passed/, []],
])('the GPUs of a machine, when %s', async (_, expected, row, speakers) => {
  const verdict = await verdictOn(WITH_GPU, {
    images,
    sources: { ...TRUST.sources, gpus: GPUS.answers },
    roots: [roots.tdx, GPUS.roots.device, GPUS.roots.reference],
    expected: { gpus: 1, ...expected },
  });
  expect(rowOf(verdict, 'GPUs')).toMatch(row);
  expect(verdict.gpus.map(({ claimed }) => claimed.by)).toEqual(speakers);
});
