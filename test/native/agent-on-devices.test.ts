import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { NO_SOURCES } from '../../src/attestation/sources.ts';
import { detectPlatform, PLATFORM_PATHS } from '../../src/attester/detect-platform.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { DstackKms } from '../../src/client/index.ts';
import { loadNative } from '../../src/native/loader.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentCollateralGetter } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { ccelTable } from '../support/attestation/firmware-logs.ts';
import { ROOT_PEM, startTestKms } from '../support/test-kms.ts';
import { verifyCertificate } from '../support/attestation/certificate-evidence.ts';
import { scratch } from '../support/native/addon.ts';
import { seed } from '../support/native/fuse/machine.ts';
import { mountDevices } from '../support/native/fuse/mounted.ts';
import { ERRNO } from '../support/native/fuse/nodes.ts';
import { refusedWith } from '../support/refused-with.ts';
import { startAgent } from '../support/running-agent.ts';

// A guest agent as composed in production. Only the environment variables for the device locations are changed; every
// installation has them.

const devices = mountDevices('a guest agent on TDX devices');
const clock = (): number => Date.now() / 1000;
const collateral = createDevelopmentCollateralGetter(createDevelopmentTdxPki(seed), clock);
const verifier = createAttestationVerifier({ roots: developmentRoots(seed), collateral, clock });

const tsmEntry = (): string => devices.path('tsm', 'com.intel.dcap');

// The identity of the machine is the one thing that the variables do not set.
beforeEach(async ({ skip }) => {
  if (!devices.mounted()) return;
  await mkdir(tsmEntry());
  const variant = await detectPlatform({ ...PLATFORM_PATHS, tsmOverride: tsmEntry() }, 'probe');
  if (variant !== 'dstack-tdx') skip(`this is a machine of another kind: ${variant}`);
});

interface Answer {
  readonly status: number;
  readonly text: string;
  readonly json: Readonly<Record<string, unknown>>;
}

/** Variables that make a program use the mounted devices. */
async function deviceEnvironment(): Promise<Record<string, string>> {
  const log = join(await scratch(), 'CCEL');
  await writeFile(log, ccelTable());
  return {
    DCAP_TDX_QUOTE_CONFIGFS_PATH: tsmEntry(),
    DCAP_TDX_RTMR_SYSFS_PATH: devices.path('measurements'),
    DSTACK_CCEL_FILE: log,
  };
}

/** Starts an agent on the mounted devices. Returns a function that calls it over its unix socket. */
async function agent(
  onWarning: (message: string) => void = () => undefined,
): Promise<(method: string, body: object | null, socket?: 'dstack' | 'external') => Promise<Answer>> {
  const environment = await deviceEnvironment();
  const directory = createAgentDirectory();
  onTestFinished(() => directory.remove());
  const app = createGuestAgentApp(
    directory.config({
      default: { core: { platform: 'tdx' } },
      external: { address: `unix:${join(directory.path, 'external.sock')}` },
    }),
    { environment, log: { ...SILENT, warn: (_, message) => onWarning(message) } },
  );
  onTestFinished(() => app.stop(1000));
  await app.start();
  const at = (socketPath: string): Agent => {
    const dispatcher = new Agent({ connect: { socketPath } });
    onTestFinished(() => dispatcher.close());
    return dispatcher;
  };
  const sockets = { dstack: at(directory.dstackSock), external: at(join(directory.path, 'external.sock')) };
  return async (method, body, socket = 'dstack') => {
    const post =
      body === null
        ? {}
        : { method: 'POST' as const, body: JSON.stringify(body), headers: { 'content-type': 'application/json' } };
    const { statusCode, body: answer } = await request(`http://localhost/${method}`, {
      dispatcher: sockets[socket],
      ...post,
    });
    const text = await answer.text();
    return { status: statusCode, text, json: text.startsWith('{') ? (JSON.parse(text) as Answer['json']) : {} };
  };
}

test('its evidence is what the devices made, and genuine', async () => {
  const call = await agent();
  const reportData = 'c7'.repeat(64);
  const { status, json } = await call('Attest', { report_data: reportData });
  expect(status).toBe(200);
  const verified = await verifier.verify(decodeAttestation(Buffer.from(String(json['attestation']), 'hex')));
  expect(verified).toMatchObject({ variant: 'dstack-tdx', tcbStatus: 'UpToDate' });
  expect(Buffer.from(verified.reportData).toString('hex')).toBe(reportData);
  expect((await devices.seen()).inblobs).toContain(reportData);
});

test('a register that somebody else extended costs no application its evidence; it is counted, and said once', async () => {
  const warnings: string[] = [];
  const call = await agent((message) => void warnings.push(message));
  await loadNative().sysfsExtendRtmr({
    directory: devices.path('measurements'),
    index: 3,
    digest: new Uint8Array(48),
    deadlineMs: 5000,
  });
  const calls = [
    ['GetQuote', { report_data: 'ab' }],
    ['Attest', { report_data: 'ab' }],
    ['GetTlsKey', { subject: 'a', usage_ra_tls: true }],
    ['Info', {}],
  ] as const;
  for (const [method, body] of calls) expect((await call(method, body)).status, method).toBe(200);
  expect((await call('attestation', null, 'external')).status).toBe(200);
  expect(warnings.filter((warning) => warning.includes('not in the event log'))).toHaveLength(1);
  expect(
    Number(/^dstack_quote_unexplained_total (\d+)$/m.exec((await call('metrics', null)).text)?.[1]),
  ).toBeGreaterThanOrEqual(calls.length);
});

test('a device that fails is an error of one call, one that is slow delays no other', async () => {
  const call = await agent();
  await devices.misbehave({ tsm: { readErrnos: [ERRNO.EIO] } });
  expect((await call('GetQuote', { report_data: 'ab' })).status).not.toBe(200);
  await devices.misbehave({ tsm: { readDelayMs: 1500 } });
  let quoted = false;
  const pending = call('GetQuote', { report_data: 'ab' }).finally(() => {
    quoted = true;
  });
  for (let i = 0; i < 10; i++) expect((await call('Version', {})).status).toBe(200);
  expect(quoted).toBe(false);
  expect((await pending).status).toBe(200);
});

test('a program without an agent shows the KMS evidence of the same devices', async () => {
  for (const [name, value] of Object.entries(await deviceEnvironment())) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const id = seed.slice(0, 20);
  const app = { appId: id, composeHash: seed, instanceId: id, keyProvider: null, storageFs: '' };
  const machine = createDevelopmentTdx({ seed, clock, app, imageHash: seed, vmConfig: null });
  const kms = await startTestKms({ evidence: machine });
  onTestFinished(() => kms.stop());
  const trust = { root: ROOT_PEM, trustRoots: developmentRoots(seed), sources: { ...NO_SOURCES, collateral } };
  expect(await new DstackKms({ urls: [kms.url], ...trust }).getKey('a')).toHaveLength(32);
  const shown = await verifyCertificate(kms.calls.at(-1)?.client ?? new Uint8Array(), verifier);
  expect((await devices.seen()).inblobs).toContain(Buffer.from(shown.reportData).toString('hex'));
});

test('an agent that is configured for another platform does not start', async () => {
  const change = { default: { core: { platform: 'sev-snp' } }, 'guest-api': { enabled: false } };
  await expect(startAgent({}, change, { environment: await deviceEnvironment() })).rejects.toThrow(
    refusedWith('NOT_THIS_PLATFORM', 'as default.core.platform says'),
  );
});
