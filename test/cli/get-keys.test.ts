import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { getAppKeys } from '../../src/cli/kms-client/app-keys.ts';
import { getKeyFromKms } from '../../src/cli/kms-client/key.ts';
import type { KmsOptions } from '../../src/cli/kms-client/kms-options.ts';
import { P256Key } from '../../src/lib/crypto/p256.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../src/simulator/nitro/nitro-platform.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { bytes, hex } from '../support/agent-fixture.ts';
import { SEED } from '../support/agent-directory.ts';
import { scratch } from '../support/native/addon.ts';
import { clock } from '../support/running-agent.ts';
import { APP_KEY_ANSWER, ROOT_KEY, ROOT_PEM, startTestKms, TEMP_KEY, type TestKms } from '../support/test-kms.ts';

const seed = bytes(SEED);
const appId = '0a'.repeat(20);
const enclave = createDevelopmentNitro({ seed, clock, pcrs: developmentPcrs(seed), appId: bytes(appId) });
/** The enclave that the command runs in. */
const machine = {
  attest: async (reportData: Uint8Array) => encodeAttestation(await enclave.attest(reportData)),
  trustRoots: developmentRoots(seed),
};

async function startKms(evidence: typeof enclave | null = enclave): Promise<TestKms> {
  const kms = await startTestKms({ evidence });
  onTestFinished(() => kms.stop());
  return kms;
}

/** What a command printed, through a pipe. */
function pipe() {
  const printed = { out: '', err: '', bytes: Buffer.alloc(0) };
  return {
    printed,
    isTerminal: false,
    readFile: async (path: string) => Uint8Array.from(readFileSync(path)),
    now: clock,
    out: (line: string) => void (printed.out += `${line}\n`),
    err: (line: string) => void (printed.err += `${line}\n`),
    write: (data: Uint8Array) => void (printed.bytes = Buffer.concat([printed.bytes, data])),
  };
}

const options = ({ url }: Pick<TestKms, 'url'>, more: Partial<KmsOptions> = {}): KmsOptions => ({
  kmsUrl: [url],
  insecureAllowUnpinnedKms: false,
  insecureAllowUnattestedKms: false,
  ...more,
});

it('get-keys prints the keys in the form and order of the existing command', async () => {
  const kms = await startKms();
  const io = pipe();
  const rootCa = join(await scratch(), 'root.pem');
  writeFileSync(rootCa, ROOT_PEM);
  expect(await getAppKeys(options(kms, { rootCa }), io, machine), io.printed.err).toBe(0);
  const keys = JSON.parse(io.printed.out) as Record<string, unknown>;
  expect(io.printed.out).toBe(`${JSON.stringify(keys, null, 2)}\n`);
  expect(Object.keys(keys)).toEqual([
    'disk_crypt_key',
    'env_crypt_key',
    'k256_key',
    'k256_signature',
    'gateway_app_id',
    'ca_cert',
    'key_provider',
  ]);
  expect(keys).toMatchObject({
    k256_key: APP_KEY_ANSWER.k256_key,
    key_provider: { Kms: { url: `${kms.url}/prpc`, pubkey: hex(ROOT_KEY.spki) } },
  });
  expect(io.printed.err).toBe(`Connecting to KMS: ${kms.url}\n`);
});

it('get-keys --output writes them for the owner alone', async () => {
  const kms = await startKms();
  const [io, output] = [pipe(), join(await scratch(), 'keys.json')];
  expect(await getAppKeys({ ...options(kms, { rootCa: hex(ROOT_KEY.spki) }), output }, io, machine)).toBe(0);
  expect(statSync(output).mode & 0o777).toBe(0o600);
  expect(readFileSync(output, 'utf8')).toContain(APP_KEY_ANSWER.k256_key);
  expect(io.printed.out).toBe('');
});

it('get-key gives a pipe the bytes of one key', async () => {
  const kms = await startKms();
  const io = pipe();
  const asked = { ...options(kms, { rootCa: hex(ROOT_KEY.spki) }), json: false };
  expect(await getKeyFromKms('wallet', asked, io, machine)).toBe(0);
  expect(hex(io.printed.bytes)).toBe('66'.repeat(32));
  expect(kms.calls.at(-1)).toMatchObject({ method: 'GetKey', body: { name: 'wallet' } });
});

it('both present the launch ticket in a file, and take nothing else for one', async () => {
  const kms = await startKms();
  const launchTicket = join(await scratch(), 'ticket');
  const asked = options(kms, { rootCa: hex(ROOT_KEY.spki), launchTicket });
  const ticket = 't'.repeat(32);
  writeFileSync(launchTicket, `${ticket}\n`);
  expect(await getAppKeys(asked, pipe(), machine)).toBe(0);
  expect(kms.calls.at(-1)).toMatchObject({ method: 'GetAppKey', body: { launch_ticket: ticket } });
  expect(await getKeyFromKms('wallet', { ...asked, json: false }, pipe(), machine)).toBe(0);
  expect(kms.calls.at(-1)).toMatchObject({ method: 'GetKey', body: { launch_ticket: ticket } });
  for (const text of ['t'.repeat(31), 't'.repeat(1025)]) {
    writeFileSync(launchTicket, text);
    const io = pipe();
    expect(await getAppKeys(asked, io, machine)).toBe(2);
    expect(io.printed.err).toContain('has no launch ticket');
    expect(io.printed.err).not.toContain(text);
  }
});

it.each<[string, Partial<KmsOptions>, number, RegExp]>([
  ['without a root', {}, 2, /--root-ca is missing/],
  [
    'of a KMS with another root',
    { rootCa: hex(new P256Key(bytes('07'.repeat(32))).spki) },
    1,
    /Unexpected key provider id: 3059/,
  ],
  ['with its temporary CA for a root', { rootCa: hex(TEMP_KEY.spki) }, 1, /pin is the temporary CA .* \(ca_cert\)/],
  ['for half an id', { insecureAllowUnpinnedKms: true, appId: '0x00' }, 2, /--app-id must be hex of 20 bytes/],
  ['without a KMS', { kmsUrl: [] }, 2, /--kms-url is missing/],
])('there are no keys %s', async (_, more, status, reason) => {
  const kms = await startKms();
  const io = pipe();
  expect(await getAppKeys(options(kms, more), io, machine)).toBe(status);
  expect(io.printed).toMatchObject({ out: '', err: expect.stringMatching(reason) });
  expect(kms.calls.map(({ method }) => method)).not.toContain('GetAppKey');
});

it('a KMS without evidence, or with any root, must be allowed by name', async () => {
  const kms = await startKms(null);
  const unpinned = { insecureAllowUnpinnedKms: true };
  expect(await getAppKeys(options(kms, unpinned), pipe(), machine)).toBe(1);
  expect(await getAppKeys(options(kms, { ...unpinned, insecureAllowUnattestedKms: true }), pipe(), machine)).toBe(0);
});

it('both ask for the epochs named, and print no keys of others', async () => {
  const kms = await startKms();
  const getKey: typeof getAppKeys = (asked, io) => getKeyFromKms('wallet', { ...asked, json: true }, io, machine);
  for (const command of [getAppKeys, getKey]) {
    const io = pipe();
    const run = (epochs: Partial<KmsOptions>) =>
      command(options(kms, { rootCa: hex(ROOT_KEY.spki), ...epochs }), io, machine);
    // This KMS knows no epochs.
    expect([await run({ rootEpoch: '1' }), await run({ appEpoch: '1' }), await run({ appEpoch: '' })]).toEqual([
      3, 3, 2,
    ]);
    expect(io.printed.out).not.toMatch(/[0-9a-f]{64}/);
    expect(await run({ rootEpoch: '0', appEpoch: '0' })).toBe(0);
    expect(kms.calls.at(-1)).toMatchObject({ body: { root_epoch: 0, app_epoch: 0 } });
  }
});

it('get-keys names an agent and an output that it cannot use, and prints no key instead', async () => {
  const given = options(await startKms(), { insecureAllowUnpinnedKms: true });
  const output = await scratch();
  for (const [more, text] of [
    [{ agent: `file://${output}` }, '--agent is neither a unix socket nor an http URL'],
    [{ output }, `cannot write ${output}`],
  ] as const) {
    const io = pipe();
    expect(await getAppKeys({ ...given, ...more }, io, machine), io.printed.err).toBe(2);
    expect(io.printed).toMatchObject({ out: '', err: expect.stringContaining(text) });
  }
});
