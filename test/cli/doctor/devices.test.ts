import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { detectPlatform, PLATFORM_PATHS } from '../../../src/attester/detect-platform.ts';
import { writeDevelopmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { ccelTable } from '../../support/attestation/firmware-logs.ts';
import { doctor } from '../../support/cli/doctor.ts';
import { seed } from '../../support/native/fuse/machine.ts';
import { mountDevices } from '../../support/native/fuse/mounted.ts';
import { ERRNO } from '../../support/native/fuse/nodes.ts';
import { agentDirectory, clock } from '../../support/running-agent.ts';

const devices = mountDevices('dstack doctor on TDX devices');
const tsmEntry = (): string => devices.path('tsm', 'com.intel.dcap');

beforeEach(async ({ skip }) => {
  if (!devices.mounted()) return;
  await mkdir(tsmEntry());
  const variant = await detectPlatform({ ...PLATFORM_PATHS, tsmOverride: tsmEntry() }, 'probe');
  if (variant !== 'dstack-tdx') skip(`this is a machine of another kind: ${variant}`);
});

async function guest(platform = 'tdx') {
  const directory = agentDirectory();
  const at = (name: string): string => join(directory.path, name);
  await writeFile(at('CCEL'), ccelTable());
  await writeFile(at('collateral.json'), recordingJson(vendorAnswers(seed, { now: clock() })));
  writeDevelopmentRoots(directory.path, seed);
  const environment = {
    DCAP_TDX_QUOTE_CONFIGFS_PATH: tsmEntry(),
    DCAP_TDX_RTMR_SYSFS_PATH: devices.path('measurements'),
    DSTACK_CCEL_FILE: at('CCEL'),
  };
  const change = {
    default: { core: { platform, collateral_file: at('collateral.json') } },
    'guest-api': { enabled: false },
  };
  const options = { config: directory.configFile(change), root: [at('tdx-root.pem')] };
  const startAgent = async (): Promise<void> => {
    const agent = createGuestAgentApp(directory.config(change), { environment, engineSocket: at('docker.sock') });
    onTestFinished(() => agent.stop(1000));
    await agent.start();
  };
  return { options, environment, startAgent };
}

it('without an agent, the device makes the evidence, and nothing is extended or left behind', async () => {
  const { options, environment } = await guest();
  const before = { ...(await devices.seen()), entries: await readdir(devices.path('tsm')) };
  const { says, statuses, mend } = await doctor(options, { environment });
  expect([says('devices'), statuses['collateral'], mend?.subject]).toEqual(['Intel TDX makes evidence', 'ok', 'agent']);
  expect(says('evidence')).toMatch(/^fresh/);
  const after = await devices.seen();
  expect([after.inblobs.length, after.rtmrs, await readdir(devices.path('tsm'))]).toEqual([
    1,
    before.rtmrs,
    before.entries,
  ]);
});

it('a serving agent keeps the device to itself', async () => {
  const { options, environment, startAgent } = await guest();
  await startAgent();
  const { status, says } = await doctor(options, { environment });
  expect([status, says('devices')]).toEqual([0, 'Intel TDX is here, and was left to the agent']);
});

it('a failing device comes before the agent that suffers from it', async () => {
  const { options, environment, startAgent } = await guest();
  await startAgent();
  await devices.misbehave({ tsm: { readErrnos: Array(20).fill(ERRNO.EIO) } });
  const report = `${options.config}.report`;
  const { status, mend } = await doctor({ ...options, report }, { environment });
  expect(await readFile(report, 'utf8')).toContain(JSON.stringify(mend?.says));
  expect([status, mend]).toMatchObject([3, { subject: 'devices', remedy: expect.stringContaining('quoting service') }]);
});

it.each([
  ['an empty quote', { blobBytes: 0 }, /quoting service.*PCCS.*registered/],
  ['EIO', { readErrnos: [ERRNO.EIO] }, /^The host gives no evidence/],
  ['another writer', { generationStep: 2 }, /^Another program/],
  ['no permission', { writeErrnos: [constants.errno.EACCES] }, /^Run as root/],
])('the remedy fits %s', async (_, tsm, remedy) => {
  const { options, environment } = await guest();
  await devices.misbehave({ tsm });
  expect((await doctor(options, { environment })).mend).toMatchObject({
    subject: 'devices',
    remedy: expect.stringMatching(remedy),
  });
});

it('a missing boot log has a remedy of its own, which works', async () => {
  const { options, environment } = await guest();
  const absent = { ...environment, DSTACK_CCEL_FILE: `${environment.DSTACK_CCEL_FILE}.absent` };
  const { mend } = await doctor(options, { environment: absent });
  expect(mend).toMatchObject({
    subject: 'devices',
    code: 'DEVICE_ABSENT',
    remedy: expect.stringContaining('DSTACK_CCEL_FILE'),
  });
  expect(mend?.remedy).not.toMatch(/driver|configfs/);
  expect((await doctor(options, { environment })).statuses['devices']).toBe('ok');
});

it('gives the device up with a silent host, since the process could not exit otherwise', async () => {
  const { options, environment } = await guest();
  await devices.misbehave({ tsm: { readDelayMs: 600_000 } });
  const { status, mend } = await doctor(options, { environment, timeoutMs: 500 });
  expect([status, mend?.remedy]).toEqual([3, expect.stringMatching(/^The host gives no evidence/)]);
  // A request that still waited would hold the entry's lock.
  await devices.misbehave({});
  expect((await doctor(options, { environment })).statuses['devices']).toBe('ok');
});

it('a guest without its device, or with another kind, is told so', async () => {
  const [tdx, snp] = [await guest(), await guest('sev-snp')];
  const wrong = { subject: 'devices', code: 'NOT_THIS_PLATFORM' };
  expect((await doctor(tdx.options)).mend).toMatchObject(wrong);
  expect((await doctor(snp.options, { environment: snp.environment })).mend).toMatchObject(wrong);
});
