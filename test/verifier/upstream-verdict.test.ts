import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { isAcpiData } from '../../src/attestation/event-log/ccel.ts';
import type { TdxEvent } from '../../src/attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../../src/attestation/evidence/evidence-source.ts';
import { createQuoter } from '../../src/guest-agent/quote.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../../src/lib/crypto/report-data.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { testApp } from '../support/development-kms.ts';
import { imageWith } from '../support/images/image-variants.ts';
import { snpGuest, tdxLiteGuest } from '../support/images/small-image-guests.ts';
import { archiveOf, hashOf, serveArchive, SMALL_IMAGE } from '../support/images/small-image.ts';
import { attestationOf, CHALLENGE, machineOn } from '../support/verifier/machines.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';
import { verdictOn } from '../support/verifier/verdicts.ts';
import { ONE_CHECK_FIELDS } from '../support/verifier/one-check.ts';

const DEVELOPMENT = imageWith({ is_dev: true });
const FORGED = new Uint8Array(48).fill(7);
const DEMANDS = {
  accept: ['simulated', 'unchecked-firmware', 'unchecked-revocation'],
  challenge: CHALLENGE,
  composeHash: hex(testApp('small image').composeHash),
};

async function startWithImages(measurements = {}) {
  const server = await serveArchive(new Uint8Array());
  server.respond = ({ url }, response) => {
    const image = [SMALL_IMAGE, DEVELOPMENT].find((one) => url === `/${hashOf(one)}`);
    response.writeHead(image ? 200 : 404).end(image && archiveOf(image));
  };
  const settings = { image_download_url: `${server.url}/{OS_IMAGE_HASH}` };
  return { server, ...(await startTestVerifier({ settings, measurements })) };
}

/** Changes to the firmware's events about ACPI tables, which no signature covers. */
const LOGS = {
  kept: (event) => [event],
  removed: () => [],
  doubled: (event) => [event, event],
  unnamed: (event) => [{ ...event, event: '' }],
  withoutDigests: (event) => [{ ...event, digest: new Uint8Array() }],
  otherDigests: (event) => [{ ...event, digest: FORGED }],
} satisfies Record<string, (event: TdxEvent) => TdxEvent[]>;

/** Values for the VM configuration. undefined removes the field. */
const FIELDS = {
  tdx_attestation_variant: ['lite', 'legacy', 'auto', undefined],
  tdx_measurement: [undefined, null, {}],
  sev_snp_measurement: [undefined, '{}'],
  gcp_measurement: [{}],
  os_image_hash: [hashOf(SMALL_IMAGE), hashOf(DEVELOPMENT), '00'.repeat(32), '', undefined],
  cpu_count: [0, 4, 64, undefined],
  memory_size: [2 ** 32, undefined],
  qemu_version: ['7.2.0', '9.2.1', '10.2.0', '99.0.0', undefined],
  qemu_single_pass_add_pages: [true, false],
  ovmf_variant: ['pre202505', 'other'],
  swtpm: [true],
  hugepages: [true],
  num_gpus: [1],
  is_dev: [false],
};

async function requestOf(machine: EvidenceSource, fields: object, log: keyof typeof LOGS = 'kept', asQuote = false) {
  const reportData = taggedReportData(REPORT_DATA_TAG.appData, Buffer.from(CHALLENGE, 'hex'));
  const { wire, platform, stack } = await machine.attest(reportData);
  const config = JSON.stringify({ ...JSON.parse(stack.config), ...fields });
  const edit = (events: readonly TdxEvent[]) =>
    events.flatMap((event) => (isAcpiData(event) ? LOGS[log](event) : [event]));
  const edited = platform.kind === 'tdx' ? { ...platform, eventLog: edit(platform.eventLog) } : platform;
  const evidence = { ...machine, attest: async () => ({ wire, platform: edited, stack: { ...stack, config } }) };
  if (!asQuote || platform.kind !== 'tdx') return { attestation: await attestationOf(evidence) };
  const { quote, eventLog } = await createQuoter({
    evidence,
    vmConfig: config,
    simulatorForm: true,
  }).getQuote(reportData);
  return { quote: Buffer.from(quote).toString('base64'), event_log: eventLog, vm_config: config };
}

it.each(['lite', 'legacy'])("refuses ACPI tables of the host's choice on a machine that says %s", async (variant) => {
  const { post } = await startTestVerifier();
  const answer = async (machine: EvidenceSource, fields = {}) =>
    (await post('/verify', await requestOf(machine, { tdx_attestation_variant: variant, ...fields }, 'kept', true)))
      .json;
  const refused = { is_valid: false, details: { quote_verified: true, os_image_hash_verified: false } };
  expect(await answer(tdxLiteGuest())).toMatchObject({ is_valid: true, details: { acpi_tables_verified: true } });
  expect(await answer(tdxLiteGuest(SMALL_IMAGE, { tables: FORGED }))).toMatchObject(refused);
  expect(await answer(tdxLiteGuest(), { cpu_count: 4 })).toMatchObject(refused);
  expect(await answer(tdxLiteGuest(), { swtpm: true })).toMatchObject(refused);
});

it(
  'accepts no image that Verify refuses, and no unsigned field gets a machine past a check',
  { timeout: 120_000 },
  async () => {
    const { post, client } = await startWithImages();
    const machines = {
      sound: tdxLiteGuest(),
      snp: await snpGuest(),
      development: tdxLiteGuest(DEVELOPMENT),
      otherTables: tdxLiteGuest(SMALL_IMAGE, { tables: FORGED }),
      otherKernel: tdxLiteGuest(SMALL_IMAGE, { kernel: FORGED }),
      otherSnpImage: machineOn('sev-snp').machine,
    };
    const keyOf = <T extends object>(object: T) => fc.constantFrom(...(Object.keys(object) as (keyof T & string)[]));
    const edits = Object.entries(FIELDS).flatMap(([name, values]) => values.map((value) => ({ [name]: value })));
    const legacy = { tdx_attestation_variant: 'legacy' };
    const seen = new Set<string>();
    const property = fc.property(
      keyOf(machines),
      fc.constantFrom({}, legacy, { ...legacy, tdx_measurement: undefined }),
      fc.array(fc.constantFrom(...edits), { maxLength: 2 }),
      fc.oneof(fc.constant('kept' as const), keyOf(LOGS)),
      fc.boolean(),
      async (name, variant, fields, log, asQuote) => {
        const request = await requestOf(machines[name], Object.assign({}, variant, ...fields), log, asQuote);
        const evidenceText = JSON.stringify(request);
        const osImageHash = hashOf(name === 'development' ? DEVELOPMENT : SMALL_IMAGE);
        const { status, json } = await post('/verify', request);
        const { rows } = await client.verify({ evidenceText, osImageHash, ...DEMANDS });
        if (rows.some((row) => row.name === 'operating system' && row.result === 'passed')) {
          expect(['sound', 'snp']).toContain(name);
          seen.add(`passed ${name}`);
        }
        expect(status).toBe(200);
        if (json['is_valid'] !== true) return;
        expect(['otherTables', 'otherKernel']).not.toContain(name);
        seen.add(`valid ${name}`);
        const details = json['details'] as { app_info: { os_image_hash: string }; os_image_is_dev: unknown };
        const named = details.app_info.os_image_hash;
        const accept = [...ONE_CHECK_FIELDS.accept, 'development-image'];
        expect(await client.verify({ evidenceText, osImageHash: named, ...ONE_CHECK_FIELDS, accept })).toMatchObject({
          accepted: true,
        });
        expect(details.os_image_is_dev === true).toBe(named === hashOf(DEVELOPMENT));
      },
    );
    await fc.assert(property, { seed: 1, numRuns: 200 });
    expect([...seen].toSorted()).toEqual([
      'passed snp',
      'passed sound',
      'valid development',
      'valid otherSnpImage',
      'valid snp',
      'valid sound',
    ]);
  },
);

it('downloads a described image once, and then knows its type', async () => {
  const { server, post, client } = await startWithImages();
  const [attestation, hash] = [await attestationOf(tdxLiteGuest(DEVELOPMENT)), hashOf(DEVELOPMENT)];
  const { code } = await client.verify({ evidenceText: attestation, osImageHash: hash, ...DEMANDS });
  expect(code).toBe('WARNING_NOT_ACCEPTED');
  expect((await post('/verify', { attestation })).json).toMatchObject({ details: { os_image_is_dev: true } });
  expect(server.asked).toEqual([`/${hash}`]);
});

it.each(['lite', 'legacy'])(
  'POST /verify reads the image of a machine that describes it and says %s',
  async (variant) => {
    const request = await requestOf(tdxLiteGuest(DEVELOPMENT), { tdx_attestation_variant: variant });
    const [up, down] = [await startWithImages(), await startWithImages()];
    down.server.respond = (_, response) => void response.writeHead(503).end();
    expect((await up.post('/verify', request)).json).toMatchObject({
      is_valid: true,
      details: { os_image_is_dev: true },
    });
    expect((await down.post('/verify', request)).json).toMatchObject({
      is_valid: true,
      details: { os_image_is_dev: null },
    });
  },
);

it.each([
  [false, ', image type not checked'],
  [true, ''],
])('accepts a described image that the server lacks, and asks for none that is listed (%s)', async (isListed, more) => {
  const { machine, ...code } = machineOn('tdx');
  const { mrTd: mrtd, rtmr0, rtmr1, rtmr2 } = (await verdictOn(machine)).claims['launch'] as Record<string, string>;
  const { client } = await startWithImages(isListed ? { [code.osImageHash]: [{ mrtd, rtmr0, rtmr1, rtmr2 }] } : {});
  const { summary } = await client.verify({ ...DEMANDS, ...code, evidenceText: await attestationOf(machine) });
  expect(summary).toBe(`SIMULATED, application and operating system as expected, connection not checked${more}`);
});

it('refuses a bare report of SEV-SNP in the place of a quote', async () => {
  const { post } = await startTestVerifier();
  const { platform } = await (await snpGuest()).attest(new Uint8Array(64));
  const quote = platform.kind === 'sev-snp' ? hex(platform.report) : '';
  expect((await post('/verify', { quote, event_log: '[]' })).json).toMatchObject({
    is_valid: false,
    reason: expect.stringContaining('neither an attestation nor a TDX quote with its event log'),
  });
});
