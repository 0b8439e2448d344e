// The decisions of both routes, without a listener. test/app/verifier/ has the running service.
import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, it, vi } from 'vitest';
import { VerifyRequestSchema } from '../../../gen/dstack/verifier/v1/verifier_pb.ts';
import { knownImages, NO_KNOWN_IMAGES } from '../../../src/attestation/appraisal/known-images.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { VerificationClock } from '../../../src/verifier/collateral/verification-clock.ts';
import { upstreamVerify } from '../../../src/verifier/handlers/upstream-verify.ts';
import { demandsOf, evidenceOf } from '../../../src/verifier/handlers/verify-request.ts';
import { responseOf } from '../../../src/verifier/handlers/verify-response.ts';
import type { NamedImages } from '../../../src/verifier/images/named-images.ts';
import { type Demands, inspectFor, type Judge, judgeFor } from '../../../src/verifier/judge.ts';
import { demandingRevocationList } from '../../../src/verifier/upstream-verdict.ts';
import { VerdictMetrics } from '../../../src/verifier/verdict-metrics.ts';
import { clock, IMAGE, launchMeasurements, machineOf, SEED } from '../../support/development-kms.ts';
import { vector } from '../../support/vectors.ts';
import { APP, attestationOf, legacyMachine, machineOn } from '../../support/verifier/machines.ts';
import { TRUST, WITHOUT_AMD_LISTS } from '../../support/verifier/verdicts.ts';
import { oneCheck } from '../../support/verifier/one-check.ts';

const roots = developmentRoots(SEED);
const FILES = {
  ...parseTdxImage(vector('images/image/measurement.tdx.cbor')),
  version: '0.5.9',
  isForDevelopment: true,
};
const LISTED = knownImages({ [hex(IMAGE)]: [{ measurement: '00'.repeat(48) }, launchMeasurements(IMAGE)] });
const TDX = machineOn('tdx');
const [LITE, LEGACY, PLAIN, SNP] = await Promise.all([
  attestationOf(TDX.machine),
  attestationOf(legacyMachine(hex(IMAGE))),
  attestationOf(machineOf(APP)),
  attestationOf(machineOn('sev-snp').machine),
]);

/** By default no image is at hand, and each download gives a development image. */
function judgeWith(images: Partial<NamedImages> = {}, references = NO_KNOWN_IMAGES): Judge {
  const download = async () => FILES;
  return {
    roots,
    gpuRoots: [],
    sources: TRUST.sources,
    cache: new VerifierCache(),
    sevSnpTcbRequirements: undefined,
    references,
    images: {
      get: download,
      fetchMetadata: download,
      metadataAtHand: async () => null,
      ...images,
    } as NamedImages,
    inTurn: (_, work) => work(),
    time: new VerificationClock(clock, SILENT),
  };
}

describe('POST /verify', () => {
  const post = (body: unknown, judge = judgeWith(), log = SILENT) =>
    upstreamVerify('sender', Buffer.from(JSON.stringify(body)), judge, new VerdictMetrics(log));
  const verified = (quote: boolean, image: boolean) => ({
    quote_verified: quote,
    event_log_verified: image,
    app_epoch: null,
    os_image_hash_verified: image,
    acpi_tables_verified: image,
    advisory_ids: [],
  });

  it.each([LITE, Buffer.from(LITE, 'hex').toString('base64')])(
    "names the application in upstream's fields (%#)",
    async (attestation) => {
      const hash = expect.stringMatching(/^[\da-f]{64}$/);
      const { json } = await post({ attestation });
      expect(json).toMatchObject({
        is_valid: true,
        reason: null,
        details: {
          ...verified(true, true),
          tcb_status: 'UpToDate',
          os_image_is_dev: true,
          key_provider: null,
          app_info: {
            app_id: hex(APP.appId),
            compose_hash: TDX.composeHash,
            instance_id: '10'.repeat(20),
            os_image_hash: TDX.osImageHash,
            device_id: hash,
            mr_system: hash,
            mr_aggregated: hash,
            key_provider_info: '',
            init_script_hashes: [],
          },
          boot_info: { appId: hex(APP.appId), tcbStatus: 'UpToDate' },
        },
      });
      expect(json).not.toHaveProperty('details.revocation_checked');
    },
  );

  it.each([
    ['sev-snp', { tcb_status: null, revocation_checked: true }],
    ['nitro', { tcb_status: null }],
    ['nitro-tpm', { tcb_status: 'UpToDate' }],
  ] as const)('reports for %s: %j', async (platform, details) => {
    expect((await post({ attestation: await attestationOf(machineOn(platform).machine) })).json).toMatchObject({
      is_valid: true,
      details: { ...details, acpi_tables_verified: false },
    });
  });

  it('names the measured source of keys', async () => {
    const keyProvider = { name: 'kms', id: 'aa' } as const;
    const machine = machineOf(APP, { app: { ...APP, instanceId: Buffer.alloc(20), keyProvider, storageFs: '' } });
    const { json } = await post({ attestation: await attestationOf(machine) }, judgeWith({}, LISTED));
    expect(json).toHaveProperty('details.key_provider', keyProvider);
  });

  it('computes the ACPI tables and reads the type of an image, unless the operator lists it', async () => {
    expect((await post({ attestation: LEGACY })).json).toMatchObject({
      details: { acpi_tables_verified: true, os_image_is_dev: true, os_image_version: '0.5.9' },
    });
    expect((await post({ attestation: PLAIN }, judgeWith({}, LISTED))).json).toMatchObject({
      is_valid: true,
      details: { acpi_tables_verified: false, os_image_is_dev: null, os_image_version: null },
    });
  });

  it.each([
    ['IMAGE_HASH_MISMATCH', judgeWith({}, LISTED)],
    [
      'COLLATERAL_UNAVAILABLE',
      judgeWith({ get: () => Promise.reject(new CollateralError('COLLATERAL_UNAVAILABLE', 'down')) }),
    ],
  ])('names no application after %s, and logs it', async (code, judge) => {
    const line = vi.fn();
    expect((await post({ attestation: LEGACY }, judge, { ...SILENT, info: line, warn: line })).json).toMatchObject({
      is_valid: false,
      details: { ...verified(true, false), app_info: null },
      reason: expect.stringMatching(/^OS image hash verification failed: \w/),
    });
    expect(line.mock.calls[0]?.[0]).toMatchObject({ code });
  });

  it.each([
    [new CollateralError('COLLATERAL_UNAVAILABLE', 'down'), true],
    [new AppraisalError('IMAGE_NOT_VERIFIABLE', 'damaged'), true],
    [new AppraisalError('IMAGE_HASH_MISMATCH', 'other files'), false],
  ])('after %s in the download of a described image, is_valid is %s', async (failure, isValid) => {
    const judge = judgeWith({ fetchMetadata: () => Promise.reject(failure) });
    expect((await post({ attestation: LITE }, judge)).json).toMatchObject({
      is_valid: isValid,
      details: { os_image_is_dev: null },
    });
  });

  it('tells of a disk that is not encrypted, and of no other', async () => {
    const { machine } = machineOn('tdx');
    await machine.emitEvent?.('storage-encrypted', Buffer.from('0'));
    const { json } = await post({ attestation: await attestationOf(machine) });
    expect(json).toMatchObject({ is_valid: true, details: { storage_encrypted: false } });
    expect((await post({ attestation: LITE })).json).not.toHaveProperty('details.storage_encrypted');
  });

  it('does not blame the evidence for a fault of the service', async () => {
    await expect(
      post({ attestation: LEGACY }, judgeWith({ get: () => Promise.reject(new Error('fault')) })),
    ).rejects.toThrow('fault');
  });

  it('verifies nothing of a genuine machine that is refused', async () => {
    expect((await post({ attestation: SNP }, { ...judgeWith(), sevSnpTcbRequirements: [] })).json).toMatchObject({
      is_valid: false,
      details: verified(false, false),
    });
  });

  it('needs an attestation, or a quote with the log that it measured', async () => {
    const { platform } = await TDX.machine.attest(new Uint8Array(64));
    const quote = platform.kind === 'tdx' ? hex(platform.quote) : '';
    for (const [body, reason] of [
      [{ quote, event_log: '[]' }, /^Quote verification failed: .*RTMR/i],
      [{ event_log: '[]' }, /Quote is required/],
      [{ quote }, /Event log is required/],
      [{ attestation: quote }, /Failed to decode attestation/],
    ] as const)
      expect(await post(body)).toMatchObject({
        status: 200,
        json: { is_valid: false, details: verified(false, false), reason: expect.stringMatching(reason) },
      });
  });

  it.each([7, { quote: '?' }, { event_log: [] }])('answers %j with 422', async (body) => {
    expect(await post(body)).toMatchObject({ status: 422, json: { code: 'INVALID_ARGUMENT' } });
  });

  it("waits for AMD's revocation list only for real hardware that is otherwise accepted", async () => {
    const judge = { ...judgeWith(), sources: WITHOUT_AMD_LISTS };
    expect((await post({ attestation: SNP }, judge)).json).toMatchObject({ details: { revocation_checked: false } });
    const judged = await inspectFor('sender', Buffer.from(SNP), judge);
    const after = (change: object) => demandingRevocationList({ ...judged, simulated: false, ...change });
    expect(after({})).toMatchObject({ refusal: { code: 'COLLATERAL_UNAVAILABLE' } });
    for (const change of [{ simulated: true }, { claims: { revocation: 'not revoked' } }])
      expect(after(change).refusal).toBeNull();
    expect(after({ refusal: 'another' }).refusal).toBe('another');
  });
});

describe('Verify', () => {
  const request = (fields: MessageInitShape<typeof VerifyRequestSchema>) => create(VerifyRequestSchema, fields);
  const verdictOn = async (evidence: string, demands: Demands, judge = judgeWith()) =>
    (await judgeFor('sender', Buffer.from(evidence), oneCheck(demands), judge)).verdict;

  it('takes the evidence from exactly one field', () => {
    const evidence = Buffer.from('a');
    for (const fields of [{ evidence }, { evidenceText: 'a' }]) expect(hex(evidenceOf(request(fields)))).toBe('61');
    for (const fields of [{}, { evidence, evidenceText: 'a' }])
      expect(() => evidenceOf(request(fields))).toThrow('either');
  });

  it('passes on each demand that is present, also an empty one', () => {
    expect(demandsOf(request({}))).toStrictEqual({ expected: {}, accept: [], gpuTolerate: [] });
    expect(demandsOf(request({ appId: '', devices: {}, connection: true })).expected).toEqual({
      appId: '',
      devices: [],
      connection: true,
    });
    const file = { osImages: [hex(IMAGE)], gpus: 2 };
    const expectFile = JSON.stringify({ version: 1, ...file });
    expect(demandsOf(request({ expectFile, gpus: 2 })).expected).toEqual(file);
    expect(() => demandsOf(request({ expectFile, gpus: 1 }))).toThrow('number of GPUs');
    expect(demandsOf(request({ serverCertificate: '3000' })).serverCertificate).toHaveLength(2);
    expect(() => demandsOf(request({ serverCertificate: '?' }))).toThrow('neither PEM');
  });

  it('downloads an image for its type only if it is neither listed nor at hand', async () => {
    const type = async (...given: Parameters<typeof verdictOn>) =>
      (await verdictOn(...given)).checks.find(({ name }) => name === 'image-type')?.value;
    const expected = { osImageHash: TDX.osImageHash };
    const atHand = judgeWith({ metadataAtHand: async () => ({ version: '', isForDevelopment: false }) });
    expect(await type(LITE, { expected })).toBe('development');
    expect(await type(LITE, { expected }, atHand)).toBe('production');
    expect(await type(PLAIN, { expected: { osImageHash: IMAGE } }, judgeWith({}, LISTED))).toBeUndefined();
  });

  it.each([
    [hex(APP.appId), 'affirming', ''],
    ['00'.repeat(20), 'contraindicated', 'APP_ID_MISMATCH'],
  ])('answers with the whole verdict for the id %s', async (appId, tier, code) => {
    const verdict = await verdictOn(LITE, { expected: { appId } });
    const { rows, summary, application, refusal } = verdict;
    const tlsKey = { spki: '30', pin: 'sha256//' };
    const response = responseOf({ ...verdict, tlsKey });
    expect(response).toMatchObject({
      accepted: code === '',
      code,
      reason: refusal?.message ?? '',
      rows,
      summary,
      application,
      tlsKey,
    });
    expect(response.checks).toContainEqual({ name: 'app-id', tier, value: hex(APP.appId), code });
  });
});
