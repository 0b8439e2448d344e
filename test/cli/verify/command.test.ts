import { createHash } from 'node:crypto';
import { generateKeyPairSync } from 'node:crypto';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { type EvidenceCase, evidenceIndex, type IndexedAppInfo } from '../../support/attestation/evidence-index.ts';
import { document, MADE_AT_MS, root as nitroRoot } from '../../support/attestation/mini-nitro.ts';
import { NOW, root } from '../../support/attestation/mini-platform.ts';
import { SGX_SAMPLE, TDX_SAMPLE } from '../../support/attestation/sample-quotes.ts';
import { ACCEPTED, refused, verifyOn } from '../../support/cli/verify-files.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { certificate, testKey } from '../../support/mini-ca.ts';
import { hex, vector } from '../../support/vectors.ts';
import { listening } from '../../support/cli/doctor.ts';
import { scratch } from '../../support/native/addon.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const GENERATED: Readonly<Record<string, Uint8Array>> = {
  'tdx.quote': TDX_SAMPLE.quote,
  'tdx.json': Buffer.from(TDX_SAMPLE.collateral),
  'sgx.quote': SGX_SAMPLE.quote,
  'sgx.json': Buffer.from(SGX_SAMPLE.collateral),
  'root.der': root.der,
  'nitro-root.der': nitroRoot.der,
};
const verify = verifyOn((name) => GENERATED[name] ?? vector(name));
const good: Partial<VerifyCommandOptions> = {
  file: 'tdx.quote',
  collateral: 'tdx.json',
  at: String(NOW),
  roots: ['root.der'],
};

function enclaveDeviceId(claims: unknown): string {
  const { launch } = claims as { launch: { pcrs: Record<number, string> } };
  return createHash('sha256')
    .update(launch.pcrs[4] ?? '', 'hex')
    .digest('hex');
}

describe('bare evidence', () => {
  it('a TDX quote is accepted under its root only', async () => {
    expect(await verify(good)).toMatchObject({
      exit: 0,
      verdict: { claims: { kind: 'tdx-quote', quoteVersion: 4, tcbStatus: 'UpToDate', fmspc: '000102030405' } },
    });
    expect(await verify({ ...good, roots: [] })).toMatchObject({ exit: 1 });
  });

  it('an SGX quote passes with its status named', async () => {
    const accept = [...OTHER_DEMANDS, 'SWHardeningNeeded', 'INTEL-SA-00615'];
    expect(await verify({ ...good, file: 'sgx.quote', collateral: 'sgx.json', accept })).toMatchObject({
      exit: 0,
      verdict: { claims: { kind: 'sgx-quote', tcbStatus: 'SWHardeningNeeded', advisoryIds: ['INTEL-SA-00615'] } },
    });
  });

  it('without collateral a quote is undecided, unless it is forged', async () => {
    const alone = { ...good, collateral: null };
    expect(await verify(alone)).toMatchObject({ exit: 3, verdict: { code: 'COLLATERAL_UNAVAILABLE' } });
    expect(await verify(alone, { 'tdx.quote': TDX_SAMPLE.quote.with(200, 1) })).toMatchObject(
      refused('QUOTE_SIGNATURE_INVALID'),
    );
  });

  it('advises --online only where it was not given', async () => {
    const pccs = await startFakeServer();
    onTestFinished(pccs.close);
    const online = { pccsUrls: [pccs.url], certificateHosts: [], amdKdsUrl: pccs.url };
    const alone = { ...good, collateral: null, json: false };
    expect((await verify(alone)).out.at(-1)).toContain('--online');
    const { exit, out } = await verify({ ...alone, online });
    expect([exit, out.at(-1)]).toEqual([3, expect.stringContaining('Try again later')]);
    expect(out.join('\n')).not.toContain('--online');
  });

  it('an NSM document is accepted as bytes, as hex and tagged, but not in debug mode', async () => {
    const options = { file: 'nsm', at: String(MADE_AT_MS / 1000), roots: ['nitro-root.der'] };
    for (const nsm of [document(), Buffer.from(hex(document())), Uint8Array.of(0xd2, ...document())])
      expect(await verify(options, { nsm })).toMatchObject(ACCEPTED);
    const pcrs = new Map(Array.from({ length: 16 }, (_, i) => [i, new Uint8Array(48)]));
    expect(await verify(options, { nsm: document({ pcrs }) })).toMatchObject(refused('DEBUG_MODE'));
  });
});

describe('recorded evidence (evidence/index.json)', () => {
  const { made_at: madeAt, report_data: reportData, cases } = evidenceIndex;
  const given: Partial<VerifyCommandOptions> = {
    collateral: 'evidence/collateral.json',
    at: String(madeAt),
    roots: ['tpm', 'sev-snp', 'nsm', 'tdx'].map((name) => `evidence/roots/${name}.pem`),
  };
  const forms = cases.flatMap((entry) =>
    /^(tdx|gcp)/.test(entry.file) ? [entry, { ...entry, file: entry.file.replace('.bin', '.stripped.bin') }] : [entry],
  );
  const REFUSALS: Readonly<Record<string, string>> = {
    // It is genuine, but its vTPM is in no project.
    'gcp-tdx': 'GCP_PROJECT_MISMATCH',
    'tdx-rtmr3-mismatch': 'RTMR3_MISMATCH',
    'tdx-report-data-mismatch': 'REPORT_DATA_MISMATCH',
    'tdx-body-bit-flipped': 'QUOTE_SIGNATURE_INVALID',
    'gcp-tdx-vtpm-of-another-quote': 'TPM_QUALIFYING_DATA_MISMATCH',
    'gcp-tdx-pcr14-mismatch': 'TPM_PCR14_MISMATCH',
    'gcp-tdx-pcr-value-changed': 'TPM_PCR_DIGEST_MISMATCH',
    'gcp-tdx-event-log-short': 'TPM_EVENT_LOG_MISMATCH',
    'sev-snp-host-data-mismatch': 'SNP_HOST_DATA_MISMATCH',
    'nitro-no-user-data': 'NSM_USER_DATA_MISSING',
    'nitro-user-data-mismatch': 'NSM_USER_DATA_MISMATCH',
    'nitro-debug': 'DEBUG_MODE',
    'nitro-image-hash-mismatch': 'IMAGE_HASH_MISMATCH',
  };

  const application = ['appId', 'composeHash', 'deviceId', 'initScriptHashes', 'instanceId', 'keyProviderInfo'];
  /** What a hardware signature covers, by platform. The rest follows from what the host wrote beside the evidence. */
  const SIGNED: Readonly<Record<string, readonly string[]>> = {
    tdx: [...application, 'mrAggregated', 'mrSystem'],
    gcp: [...application, 'mrAggregated'],
    sev: [...application, 'mrAggregated', 'mrSystem'],
    nitro: ['composeHash', 'deviceId', 'mrAggregated', 'mrSystem', 'osImageHash'],
  };

  const camel = (info: IndexedAppInfo): object =>
    Object.fromEntries(
      Object.entries(info).map(([key, value]) => [
        key.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
        value,
      ]),
    );

  it.each<EvidenceCase>(forms)(
    '$file is $expected',
    async ({ file, expected, app_info: runtime, app_info_boottime: boot }) => {
      const { exit, verdict, err } = await verify({
        ...given,
        file: `evidence/${file}`,
        ...(expected === 'accepted' ? { reportData } : {}),
      });
      expect(err.filter((line) => line.startsWith('WARNING'))).toHaveLength(4);
      if (expected === 'accepted' && runtime !== undefined && boot !== undefined) {
        const { appInfo, appInfoBootTime } = verdict.claims as Record<string, object>;
        // The recordings are older than the current device id of enclaves.
        const current = file === 'nitro.bin' ? { deviceId: enclaveDeviceId(verdict.claims) } : {};
        expect({ ...camel(runtime), ...current }).toMatchObject(appInfo ?? {});
        expect({ ...camel(boot), ...current }).toMatchObject(appInfoBootTime ?? {});
        const { unsignedClaims = [] } = verdict as { unsignedClaims?: string[] };
        const signed = Object.keys(appInfo ?? {}).filter((name) => !unsignedClaims.includes(`appInfo.${name}`));
        expect(signed.toSorted()).toEqual(SIGNED[/^[a-z]+/.exec(file)?.[0] ?? '']);
      }
      const code = REFUSALS[file.replace('.stripped', '').replace('.bin', '')] ?? null;
      expect(code === null || code === REFUSALS['gcp-tdx']).toBe(expected === 'accepted');
      expect({ exit, accepted: verdict.accepted, code: verdict.code }).toEqual({
        exit: code === null ? 0 : 1,
        accepted: code === null,
        code,
      });
    },
  );

  it('that is every case of the index, in every form', () => {
    expect([cases.length, forms.length]).toEqual([19, 31]);
  });

  it('other report data than asked for are refused', async () => {
    for (const file of ['tdx.bin', 'gcp-tdx.bin', 'nitro.bin', 'sev-snp.bin']) {
      expect(await verify({ ...given, file: `evidence/${file}`, reportData: '00' })).toMatchObject(
        refused('REPORT_DATA_MISMATCH'),
      );
    }
  });

  it('is refused under the vendor roots', async () => {
    for (const file of ['tdx.bin', 'gcp-tdx.bin', 'nitro.bin', 'sev-snp.bin']) {
      expect(await verify({ ...given, roots: [], file: `evidence/${file}` })).toMatchObject({
        exit: 1,
        verdict: { accepted: false },
      });
    }
  });
});

describe('the command itself', () => {
  it.each<[string, Partial<VerifyCommandOptions>, string]>([
    ['a missing file', { file: 'no-such-file' }, 'INPUT_UNREADABLE'],
    ['a file that is no evidence', { file: 'evidence/index.json' }, 'INPUT_UNREADABLE'],
    ['missing collateral', { ...good, collateral: 'no-such-file' }, 'INPUT_UNREADABLE'],
    ['collateral that is none', { ...good, collateral: 'images/image/metadata.json' }, 'INPUT_UNREADABLE'],
    ['answers that are none', { ...good, collateral: 'kms/boot-info.json' }, 'INPUT_UNREADABLE'],
    ['a root that is none', { ...good, roots: ['evidence/index.json'] }, 'INPUT_UNREADABLE'],
    ['a time that is none', { ...good, at: 'yesterday' }, 'USAGE'],
    ['report data that are not hex', { ...good, reportData: 'xy' }, 'USAGE'],
    ['report data of 65 bytes', { ...good, reportData: '00'.repeat(65) }, 'USAGE'],
  ])('%s: exit 2', async (_, options, code) => {
    const { exit, verdict, err } = await verify(options);
    expect({ exit, verdict }).toEqual({
      exit: 2,
      verdict: { accepted: false, code, reason: expect.any(String), checks: [], claims: {} },
    });
    expect(err.filter((line) => !line.startsWith('WARNING'))).toHaveLength(1);
  });

  it('a root with a key no vendor uses: exit 2', async () => {
    const { privateKey } = generateKeyPairSync('ed25519');
    const { der } = certificate({
      subject: 'root',
      key: privateKey,
      issuer: { subject: 'root', key: testKey('root') },
    });
    expect(await verify({ ...good, roots: ['odd.der'] }, { 'odd.der': der })).toMatchObject({
      exit: 2,
      verdict: { code: 'INPUT_UNREADABLE' },
    });
  });

  it('an empty file: exit 2', async () => {
    expect(await verify({ file: 'empty' }, { empty: new Uint8Array() })).toMatchObject({ exit: 2 });
  });

  it('evidence that is cut short is refused, not unreadable', async () => {
    const cut = vector('evidence/tdx.bin').subarray(0, 4000);
    expect(await verify({ file: 'cut' }, { cut })).toMatchObject(refused('ATTESTATION_MALFORMED'));
    const cutQuote = TDX_SAMPLE.quote.subarray(0, 600);
    expect(await verify({ file: 'cutQuote' }, { cutQuote })).toMatchObject(refused('QUOTE_MALFORMED'));
  });

  it('prints text for people, without control characters of the evidence', async () => {
    const accepted = await verify({ ...good, json: false });
    expect([accepted.exit, accepted.out[0]]).toEqual([
      0,
      'SIMULATED, application not checked, operating system not checked, challenge not checked, connection not checked, judged at 2027-01-15T08:00:00Z and not now',
    ]);
    expect(accepted.out).toContain('  passed       firmware          up to date');
    const late = await verify({ ...good, at: String(NOW + 60 * 86_400), json: false });
    expect([late.exit, late.out[0]?.startsWith('REFUSED ')]).toEqual([1, true]);
    const attestation = Buffer.concat([
      Buffer.from('00020884', 'hex'),
      Buffer.from('4000', 'hex'),
      Buffer.alloc(64),
      Buffer.from('18', 'hex'),
      Buffer.from('\u001b[2J\r\n'),
    ]);
    const hostile = await verify({ file: 'hostile', json: false }, { hostile: attestation });
    expect(hostile.out.join('')).not.toMatch(/\p{Cc}/u);
  });

  it('uses the present time unless told otherwise', async () => {
    expect(await verify({ ...good, at: null })).toMatchObject({ exit: 1 });
  });
});

it('controls no terminal with text of others, as JSON neither', async () => {
  const error = 'a\u009b2J\u202eb\u{e0041}';
  const { out } = await verify({ file: 'x' }, { x: Buffer.from(JSON.stringify({ error })) });
  expect(out[0]).toMatch(/^[ -~]*$/);
  expect(JSON.parse(out[0] ?? '')).toMatchObject({ reason: expect.stringContaining(error) });
});

describe('gives no verdict', () => {
  const undecided = (exit: number, code: string, reason: string) => ({
    exit,
    verdict: { accepted: false, code },
    out: [expect.stringContaining(reason)],
  });

  it.each([
    [{ minTcbEvaluation: '2O' }, 'USAGE', '--min-tcb-evaluation must be a whole number'],
    [{ knownMeasurements: 'images.json' }, 'INPUT_UNREADABLE', 'images.json: '],
  ])('with %j', async (options, code, reason) => {
    const files = { 'images.json': Buffer.from(JSON.stringify({ ['ab'.repeat(32)]: [{ mrtd: 'ab' }] })) };
    expect(await verify({ ...good, ...options }, files)).toMatchObject(undecided(2, code, reason));
  });

  it('with two sources of collateral', async () => {
    const url = await listening((_request, out) => out.writeHead(404).end());
    const online = { pccsUrls: [url], certificateHosts: [], amdKdsUrl: url };
    expect(await verify({ ...good, online })).toMatchObject(undecided(2, 'USAGE', '--collateral and --online'));
  });

  it('on a socket that refuses to attest', async () => {
    const file = await listening(
      (_request, out) => out.writeHead(403).end('{"error":"not here"}'),
      join(await scratch(), 'agent.sock'),
    );
    expect(await verify({ ...good, file, at: null })).toMatchObject(undecided(3, 'UNAVAILABLE', 'gives no evidence'));
  });
});
