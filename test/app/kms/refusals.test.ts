import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { everyPlatform, machineNamed, PLATFORMS } from '../../support/any-platform.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import {
  attestedClient,
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  machineOf,
  testApp,
  type Workspace,
} from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { platformOf } from '../../../src/attestation/tee-variant.ts';
import { verified } from '../../support/kms/callers.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const EMPTY_POLICY = `{
  "osImages": [],
  "apps": {
  }
}`;

interface RefusalLine {
  readonly appId: string;
  readonly reasons: readonly string[];
  readonly toRegister: readonly string[];
}

let kms: KmsApp | null = null;
let workspace: Workspace;
let lines: RefusalLine[] = [];
/** Where administrators reach the KMS. */
let admin = '';
afterEach(() => kms?.stop(500));

async function start(policy: string): Promise<number> {
  workspace = createWorkspace();
  lines = [];
  admin = `unix:${join(workspace.directory, 'admin.sock')}`;
  writeFileSync(workspace.policyFile, policy);
  kms = createRootedKms(configOf(workspace, everyPlatform(workspace)), {
    clock,
    log: {
      ...SILENT,
      warn: (fields, message) => void (message.startsWith('refused ') && lines.push(fields as RefusalLine)),
    },
  });
  await kms.start();
  return portOf(kms);
}

async function call(port: number, machine: EvidenceSource, method: string): Promise<Record<string, unknown>> {
  const client = await attestedClient(port, machine);
  const answer = (await client.call(method, {})).json();
  client.close();
  return answer;
}

/** Does by hand what a line of `toRegister` says, `<place>: <text>`, with the values of the owner's own machine. */
async function pasteLine(line: string, own: EvidenceSource): Promise<void> {
  const [, place = '', text = ''] = /^(\S+): (.*)$/.exec(line) ?? [];
  const { appId, composeHash, osImageHash, deviceId, teeVariant } = bootInfo(await verified(own), { view: 'runtime' });
  expect(text).not.toMatch(/[0-9a-f]{40}/);
  const filled = text
    .replace('<id of your application>', appId)
    .replaceAll('<compose hash that you computed>', composeHash)
    .replace('<hash of your image>', osImageHash)
    .replace('<id of your device>', deviceId)
    .replace('"allowAnyDevice"', `"platforms":["${platformOf(teeVariant)}"],$&`);
  paste(place, filled);
}

function paste(place: string, text: string): void {
  const file = readFileSync(workspace.policyFile, 'utf8');
  const at = place.split('.').reduce((from, key) => file.indexOf(`"${key}"`, from), 0);
  const inside = file.slice(at).search(/[[{]/) + at + 1;
  const comma = /^\s*[\]}]/.test(file.slice(inside)) ? '' : ',';
  writeFileSync(workspace.policyFile, `${file.slice(0, inside)}${text}${comma}${file.slice(inside)}`);
}

describe('an application that is not registered', () => {
  it.each(PLATFORMS)(
    'has its keys as soon as the entry that `dstack kms refused` describes is filled in: %s',
    async (platform) => {
      const port = await start(EMPTY_POLICY);
      const app = testApp(`new on ${platform}`);
      const machine = machineNamed(platform, app);
      expect(await call(port, machine, 'GetAppKey')).toEqual({
        error: 'App not allowed: Boot denied: OS image is not allowed',
        code: 'MEASUREMENT_NOT_FOUND',
      });
      const { status, stdout } = await dstack([
        'kms',
        'refused',
        app.appId.toString('hex').slice(0, 8),
        '--admin',
        admin,
      ]);
      const printed = stdout.toString();
      expect(status).toBe(0);
      expect(printed).toContain('OS image is not allowed (NOT_REGISTERED)');
      expect(printed).toContain('app not registered (NOT_REGISTERED)');
      const entries = [...printed.matchAll(/^ +in (\S+):\n +(.*)$/gm)];
      expect(entries).toHaveLength(1);
      for (const [, place = '', text = ''] of entries) await pasteLine(`${place}: ${text}`, machine);
      expect(await call(port, machine, 'GetAppKey')).toHaveProperty('k256_key');
    },
  );

  it('has them again after an upgrade of application and image, with one line for each', async () => {
    const { appId, composeHash } = testApp('upgraded');
    const entry = { composeHashes: ['00'.repeat(32)], devices: ['00'.repeat(32)], platforms: ['gcp-tdx'] };
    const port = await start(JSON.stringify({ osImages: ['00'.repeat(32)], apps: { [appId.toString('hex')]: entry } }));
    const machine = machineNamed('gcp-tdx', { appId, composeHash });
    await call(port, machine, 'GetAppKey');
    const place = `apps.${appId.toString('hex')}`;
    expect(lines[0]?.toRegister).toEqual([
      `${place}: "osImages": ["<hash of your image>"]`,
      `${place}.composeHashes: "<compose hash that you computed>"`,
      `${place}.devices: "<id of your device>"`,
    ]);
    for (const line of lines[0]?.toRegister ?? []) await pasteLine(line, machine);
    expect(await call(port, machine, 'GetAppKey')).toHaveProperty('k256_key');
  });
});

describe('the operator is told', () => {
  it('once for equal refusals, and again when the reason is another', async () => {
    const port = await start(EMPTY_POLICY);
    const machine = machineNamed('tdx', testApp('again'));
    await call(port, machine, 'GetAppKey');
    await call(port, machine, 'GetKey');
    expect(lines).toHaveLength(1);
    writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [IMAGE.toString('hex')] }));
    await call(port, machine, 'GetAppKey');
    expect(lines.map(({ reasons }) => reasons.length)).toEqual([2, 1]);
  });

  it('nothing to paste for a KMS: its measurement has to be computed', async () => {
    const port = await start(JSON.stringify({ osImages: [IMAGE.toString('hex')], kms: { allowAnyDevice: true } }));
    expect(await call(port, machineOf(testApp('replica')), 'GetKmsKey')).toMatchObject({
      error: 'Boot denied: aggregated MR not allowed',
    });
    expect(lines[0]?.toRegister).toEqual(['kms.mrAggregated: "<measurement that you computed>"']);
    const { stdout } = await dstack(['kms', 'refused', '--admin', admin]);
    expect(stdout.toString()).toMatch(/^KMS [^]*Compute the measurement [^]*"<measurement that you computed>"\n$/);
  });

  it('nothing of callers without evidence, or with an unreadable policy', async () => {
    const port = await start(EMPTY_POLICY);
    const stranger = new TlsClient(port);
    expect((await stranger.call('GetAppKey', {})).json()).toMatchObject({ code: 'UNAUTHORIZED' });
    stranger.close();
    const { stdout } = await dstack(['kms', 'refused', '--admin', admin, '--json']);
    expect(JSON.parse(stdout.toString())).toEqual({ refusals: [] });
    await kms?.stop(500);
    const closed = await start('{');
    expect(await call(closed, machineOf(testApp('policy away')), 'GetAppKey')).toMatchObject({
      code: 'INTERNAL_ERROR',
    });
    expect(lines).toEqual([]);
  });
});

it('metrics count releases by method and platform, and refusals by reason and platform', async () => {
  const port = await start(EMPTY_POLICY);
  const machine = machineNamed('sev-snp', testApp('counted'));
  await call(port, machine, 'GetAppKey');
  await pasteLine(lines[0]?.toRegister[0] ?? '', machine);
  await call(port, machine, 'GetAppKey');
  const client = new TlsClient(port);
  await client.call('GetAppKey', {});
  const text = (await client.get('/metrics')).body.toString();
  client.close();
  expect(text.match(/^dstack_kms_(releases|refusals)_total.* [1-9]\d*$/gm)).toEqual([
    'dstack_kms_releases_total{method="GetAppKey",platform="dstack-amd-sev-snp"} 1',
    'dstack_kms_refusals_total{reason="NOT_REGISTERED",platform="dstack-amd-sev-snp"} 1',
    'dstack_kms_refusals_total{reason="UNAUTHORIZED",platform=""} 1',
  ]);
});
