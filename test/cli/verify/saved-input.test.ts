import { describe, expect, it } from 'vitest';
import { formatEventLog } from '../../../src/attestation/event-log/tdx-event-json.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { runVerify, type VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../../../src/lib/crypto/report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import {
  answerWithGpus,
  APP_ID,
  bootRecordOf,
  CHALLENGE,
  COMPOSE,
  gpuEvent,
  machineWith,
  testGpus,
} from '../../support/attestation/gpu-machine.ts';
import { clock, IMAGE, SEED } from '../../support/development-kms.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const gpus = testGpus(2);
const record = bootRecordOf(gpus);
const machine = machineWith([gpuEvent(record, 2)]);
const attestation = await machine.attest(new Uint8Array(64));
if (attestation.platform.kind !== 'tdx') throw new Error('not TDX');
const { quote } = attestation.platform;
const log = formatEventLog(attestation.platform.eventLog);
const events: unknown = JSON.parse(log);
const ANSWER = { intel_quote: hex(quote), event_log: events };
const OTHER = { quote: hex(quote.with(600, 1)) };
const LONG_KEY = '8e'.repeat(1200);
const phala = (leaf: Uint8Array, info: object | null) => ({
  app_certificates: [{ quote: hex(leaf) }, { quote: OTHER.quote }, { quote: null }],
  tcb_info: info,
  error: null,
});
const FILES = {
  collateral: recordingJson([...vendorAnswers(SEED, { now: clock() }), ...gpus.recording()]),
  compose: COMPOSE,
  tdx: developmentRoots(SEED).tdx,
  ...gpus.roots,
};
const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le');

/** The exit status, then all that the command prints. Anything but text and bytes is saved as JSON. */
async function verify(evidence: unknown, options: Partial<VerifyCommandOptions> = {}, more = {}): Promise<string> {
  const files: Record<string, unknown> = { ...FILES, evidence, ...more };
  const lines: string[] = [];
  const say = (line: string): void => void (line.startsWith('WARNING') || lines.push(line));
  const readFile = async (path: string): Promise<Uint8Array> => {
    const content = files[path];
    if (content === undefined) throw new Error('ENOENT');
    if (content instanceof Uint8Array) return content;
    return Buffer.from(typeof content === 'string' ? content : JSON.stringify(content));
  };
  const given = {
    file: 'evidence',
    collateral: 'collateral',
    compose: 'compose',
    roots: ['tdx', 'device', 'reference'],
  };
  const status = await runVerify(
    { ...given, at: null, reportData: null, json: false, accept: OTHER_DEMANDS, ...options },
    { readFile, now: clock, out: say, err: say },
  );
  return `${status} ${lines.join('\n')}`;
}
const verifyJson = async (evidence: unknown): Promise<unknown> =>
  JSON.parse((await verify(evidence, { json: true })).slice(2));

describe('the answer of an application', () => {
  it.each<[string, unknown]>([
    ['with the log as an array', { quote: hex(quote), event_log: events }],
    ['with the quote as numbers', { quote: [...quote], eventLog: log }],
    ['with an older certificate beside the quote', { ...ANSWER, info: { app_cert: 'not read' } }],
    [
      'with the log in its info',
      { intel_quote: hex(quote), info: { tcb_info: JSON.stringify({ event_log: events }) } },
    ],
    ['with the log in a tcb_info beside the quote', { quote: hex(quote), tcb_info: { event_log: events } }],
    ['with another tcb_info beside its log', { ...ANSWER, tcb_info: 'UpToDate' }],
    ['of Phala Cloud', phala(quote, { event_log: events })],
    [
      'of a NEAR MPC node',
      { tee_participant_info: { Dstack: { quote: [...quote], tcb_info: { event_log: events } } } },
    ],
    ['with a long key that begins like evidence', { ...ANSWER, keys: [LONG_KEY] }],
    ['that repeats itself in a list', { ...ANSWER, all_attestations: [ANSWER], nvidia_payload: null }],
    ['in binary, saved by curl -i', Buffer.concat([Buffer.from('HTTP/2 200\r\n\r\n'), encodeAttestation(attestation)])],
  ])('is read %s', async (_, answer) => {
    expect(await verify(answer)).toMatch(
      /^0 SIMULATED, application as expected, operating system not checked, GPUs not checked, challenge not checked, connection not checked\n/,
    );
  });

  it.each([[{ event_log: events }], [null]])(
    "has its VM configuration after Phala Cloud's quote (%#)",
    async (info) => {
      const platform = { ...attestation.platform, quote: Buffer.concat([quote, new Uint8Array(70)]) };
      const whole = encodeAttestation({
        ...attestation,
        platform,
        stack: { ...attestation.stack, config: '{"cpu_count":2}' },
      });
      expect(await verifyJson(phala(whole.subarray(4), info))).toMatchObject({
        accepted: true,
        claims: { config: '{"cpu_count":2}' },
      });
    },
  );

  it('without a VM configuration, is not told to give the files of the image', async () => {
    expect(await verify(ANSWER, { osImage: hex(IMAGE) })).toMatch(
      /^1 REFUSED IMAGE_NOT_VERIFIABLE[^]*lacks the configuration/,
    );
  });

  it("is refused if Phala Cloud's log is not that of the quote", async () => {
    expect(await verify(phala(quote, { event_log: (events as unknown[]).slice(0, -1) }))).toMatch(/^1 REFUSED/);
  });

  it.each([['{"cpu_count":2}'], [{ cpu_count: 2 }]])('has its VM configuration in info, as %j', async (config) => {
    expect(await verifyJson({ ...ANSWER, info: { vm_config: config } })).toMatchObject({
      claims: { config: '{"cpu_count":2}' },
    });
  });

  it.each<[string, (text: string) => unknown]>([
    ['a byte order mark', (text) => `\ufeff${text}`],
    ['white space', (text) => `\r\n ${text}\r\n`],
  ])('keeps its GPUs, and collateral is read, with %s', async (_, saved) => {
    const answer = await answerWithGpus(machine, gpus, { record });
    for (const head of ['', 'HTTP/1.1 200 Connection established\r\n\r\nHTTP/2 200\r\na: b\r\n\r\n'])
      expect(await verify(saved(head + answer), { gpus: '2' }, { collateral: saved(FILES.collateral) })).toMatch(
        /^0 [^]*2 genuine/,
      );
  });

  it('does not vouch for the other machines in it', async () => {
    expect(await verify({ ...ANSWER, all_attestations: [ANSWER, OTHER] })).toMatch(
      /^0 .*other evidence not checked\n[^]*at \.all_attestations\[1\]\n/,
    );
  });
});

it.each<[string, unknown]>([
  ['event_log of the answer is neither an array', { ...ANSWER, event_log: {} }],
  ['vm_config of the answer is neither an object', { ...ANSWER, vm_config: 1 }],
  ['quote of the answer is neither hex', { quote: [4, 256] }],
  ['certificate_chain of the answer is not an array', { certificate_chain: {} }],
  ['nvidia_payload of the answer has no array', { ...ANSWER, nvidia_payload: '{}' }],
  ['at .gateway_attestation, .model_attestations[0]:', { gateway_attestation: ANSWER, model_attestations: [OTHER] }],
  [`at .instances[0]: verify one at a time, cut out with jq '.instances[0]'`, { instances: [phala(quote, {})] }],
  ['at .evidence:', { key: LONG_KEY, evidence: ANSWER }],
  [`jq '.a | .quote = .tdx_quote'`, { a: { tdx_quote: hex(quote), event_log: events } }],
  ['at .[0], .[1]:', [ANSWER, OTHER]],
  ['at .attestation.tdx_quote:', { attestation: { tdx_quote: [...quote] } }],
  [String.raw`jq '."a\u0027\u003b"'`, { "a';": ANSWER }],
  ['web page (HTML) with the title "502"', '<!DOCTYPE html><title>502</title>'],
  ['its JSON begins in line 2', '// saved today\n{"quote":"04"}'],
  ['save it as UTF-8', utf16(JSON.stringify(ANSWER))],
  ['evidence: no evidence to read: there is nothing in it', ''],
  ['status 503: busy', 'HTTP/1.1 503 No\r\n\r\nbusy'],
  ['odd number of digits', hex(quote).slice(0, 403)],
  ['odd number of digits', { quote: hex(quote).slice(0, 401) }],
  ['line 1, column 15: trailing comma', '{"quote": "04",\n}'],
])('unreadable input is explained: %s', async (reason, input) => {
  const said = await verify(input);
  expect([said[0], said]).toEqual(['2', expect.stringContaining(reason)]);
});

it.each<[Partial<VerifyCommandOptions>, RegExp]>([
  [{ at: '20261226' }, /^2 .*--at must be/],
  [{ at: '2026-02-30' }, /^2 .*--at is a date or time that does not exist/],
  [{ file: 'host:8090' }, /^2 .*https:\/\/host:8090/],
  [{ file: 'app.example.com/attestation' }, /^2 .*https:\/\/app/],
  [{ file: 'quote.json' }, /^2 .*cannot read quote.json/],
  [{ compose: null, appId: APP_ID }, /^0 SIMULATED, application id as expected \(that alone proves no code\)/],
  [{ compose: null, appId: APP_ID, json: true }, /^0 .*an id alone proves no code/],
  [{ appId: APP_ID }, /^0 SIMULATED, application as expected/],
])('options %j', async (options, said) => {
  expect(await verify(ANSWER, options)).toMatch(said);
});

it('a syntax error in the collateral has a line', async () => {
  expect(await verify(ANSWER, {}, { collateral: '{\n"a": 1,}' })).toMatch(/^2 .*collateral is not valid JSON, line 2/);
});

it('a quote of a future version is named as such', async () => {
  expect(await verify(quote.with(0, 6))).toMatch(/^1 REFUSED QUOTE_VERSION_UNSUPPORTED: quote version 6/);
});

it.each<[string, unknown]>([
  ['would match without the final newline.', `${COMPOSE}\r\n`],
  ['would match without the final newline and without the byte order mark.', `\ufeff${COMPOSE}\n`],
  ['The compose file is not UTF-8 text: save it as UTF-8.', utf16(COMPOSE)],
  ['would match as JSON on one line.', JSON.stringify(JSON.parse(COMPOSE), null, 2)],
  ['This is no app-compose.json', 'services:\n  web:\n'],
  ['line 1, column', '{"name":"inference",}'],
])('a changed compose file is refused: %s', async (hint, compose) => {
  const said = await verify(ANSWER, {}, { compose });
  expect(said).toMatch(/^1 REFUSED COMPOSE_HASH_MISMATCH/);
  expect(said).toContain(hint);
});

describe('GPUs that no machine vouches for', () => {
  const devices = JSON.parse(Buffer.from(gpus.collect(CHALLENGE)).toString()) as { certificate: string }[];
  const payload = { nonce: hex(CHALLENGE), evidence_list: devices };
  const answer = { ...ANSWER, nvidia_payload: JSON.stringify(payload) };
  const padded = (end: string): unknown =>
    devices.map((device) => ({ ...device, certificate: btoa(atob(device.certificate) + end) }));
  const alone = { compose: null };
  const tolerated = { gpus: '2', gpuTolerate: ['unbound'] };

  it('show that their machine is fresh only if it answers the challenge too, or has the named report data', async () => {
    const fresh = encodeAttestation(await machine.attest(taggedReportData(REPORT_DATA_TAG.appData, CHALLENGE)));
    const asked = { ...tolerated, challenge: hex(CHALLENGE) };
    expect(await verify({ attestation: hex(fresh), nvidia_payload: payload }, asked)).toMatch(
      /^0 [^]*passed +challenge/,
    );
    expect(await verify(answer, asked)).toMatch(/^0 .*challenge not checked/);
    expect(await verify(answer, { ...asked, accept: ['simulated'] })).toMatch(
      /^1 REFUSED EXPECTATION_MISSING: .*no challenge/,
    );
    const named = {
      attestation: hex(encodeAttestation(await machine.attest(new Uint8Array(64).fill(7, 0, 1)))),
      nvidia_payload: payload,
    };
    expect(await verify(named, { ...asked, reportData: '07' })).toMatch(/^0 [^]*passed +report data[^]*your challenge/);
    expect(await verify(answer, { ...asked, reportData: '01' })).toMatch(
      /^1 REFUSED REPORT_DATA_MISMATCH: report data are not the expected/,
    );
    expect(await verify(named, { ...tolerated, reportData: '07', accept: ['simulated'] })).toMatch(
      /^1 REFUSED EXPECTATION_MISSING: the GPUs answer no challenge/,
    );
  });

  it.each<[string, unknown, Partial<VerifyCommandOptions>, RegExp]>([
    ['not asked for', answer, {}, /^0 [^]*not checked +GPUs +nvidia_payload/],
    [
      'demanded',
      answer,
      { gpus: '2' },
      /^1 REFUSED GPU_NOT_ATTESTED: reports of 2 genuine GPUs.*binds them to this machine[^]*add --gpu-tolerate unbound/,
    ],
    ['tolerated', answer, tolerated, /^0 [^]*warning +GPUs .*binds them to this machine/],
    ['too few', answer, { ...tolerated, gpus: '3' }, /^1 REFUSED GPU_COUNT_MISMATCH/],
    ['for another challenge', answer, { ...tolerated, challenge: '00'.repeat(32) }, /^1 REFUSED GPU_NONCE/],
    ['alone', payload, alone, /^0 SIMULATED GPUs, no machine/],
    ['alone, with a false nonce', { ...payload, nonce: '00'.repeat(32) }, alone, /^1 REFUSED GPU_NONCE/],
    ['alone, without collateral', devices, { ...alone, collateral: null }, /^3 UNDECIDED/],
    ["alone, under NVIDIA's roots", devices, { ...alone, roots: [] }, /^1 REFUSED/],
    ['alone, where an application is expected', devices, {}, /^2 .*GPUs alone/],
    ['with zeros after the chain', padded('\0\0\0\0\0'), alone, /^0 /],
    ['with more after the chain', padded('\0x\0'), alone, /^1 REFUSED GPU_EVIDENCE_MALFORMED/],
  ])('%s', async (_, input, options, said) => {
    expect(await verify(input, options)).toMatch(said);
  });
});

it('--json has the container and the appraisal, and names what the host chose', async () => {
  expect(await verifyJson(encodeAttestation(attestation))).toMatchObject({
    claims: {
      verified: true,
      wire: 'v0',
      stack: 'dstack',
      config: attestation.stack.config,
      validUntil: expect.stringMatching(/Z$/),
      appInfo: { appId: APP_ID, osImageHash: hex(IMAGE) },
      appraisal: { 'tcb-status': { tier: 'affirming', value: 'UpToDate' }, reasons: [] },
    },
    unsignedClaims: ['wire', 'stack', 'config', 'appInfo.osImageHash', 'appInfoBootTime.osImageHash'],
  });
  expect(await verifyJson(OTHER)).toHaveProperty('claims', { verified: false });
});
