import { generateKeyPairSync } from 'node:crypto';
import { execFile, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { withoutCredentials } from '../../../src/cli/doctor/finding.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { CLOSED, doctor, listening, site, vendors } from '../../support/cli/doctor.ts';
import { startMachine } from '../../support/cli/machines.ts';
import { SEED } from '../../support/development-kms.ts';
import { agentDirectory, clock, startAgent } from '../../support/running-agent.ts';

const DAY = 86_400;
const OTHER_PIN = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  .publicKey.export({ format: 'der', type: 'spki' })
  .toString('hex');

async function running(...how: Parameters<typeof site>): ReturnType<typeof site> {
  const guest = await site(...how);
  await guest.startAgent();
  return guest;
}

describe('a sound guest', () => {
  it("is examined from the agent's files, and nothing changes", async () => {
    const { config, directory, kmsUrl } = await running();
    const state = async (): Promise<unknown> => [
      (await new DstackClient(directory.dstackSock).info()).tcb_info,
      readdirSync(directory.path),
    ];
    const before = await state();
    const { status, statuses, says, text } = await doctor({ config });
    expect(statuses).toEqual({
      configuration: 'ok',
      devices: 'not checked',
      agent: 'ok',
      identity: 'ok',
      evidence: 'warning',
      collateral: 'ok',
      clock: 'ok',
      KMS: 'ok',
    });
    expect(says('evidence')).toContain('may be simulated');
    expect(says('KMS')).toBe(`${kmsUrl} has the pinned root and valid evidence; its policy was not asked`);
    expect([status, text.split('\n').at(-1)]).toEqual([0, 'No failure in what was tried. Not checked: devices, keys.']);
    expect(await state()).toEqual(before);
  });

  it("needs only the socket in a container, where the agent's own KMS is the pin", async () => {
    const [{ directory, at, kmsUrl }, other] = [await running(), await site()];
    const container = { endpoint: directory.dstackSock, collateral: at('collateral.json'), root: [at('tdx-root.pem')] };
    const alone = await doctor(container);
    expect([alone.status, alone.text.split('\n').at(-1)]).toEqual([
      0,
      'No failure in what was tried. Not checked: configuration, devices, clock, KMS, keys.',
    ]);
    for (const url of [kmsUrl, `${kmsUrl}/`])
      expect((await doctor({ ...container, kmsUrl: [url] })).statuses['KMS']).toBe('ok');
    expect((await doctor({ ...container, kmsUrl: [other.kmsUrl] })).mend).toMatchObject({ code: 'KMS_NOT_TRUSTED' });
  });

  it('shows its evidence on a socket with fewer rights, if that gives any', async () => {
    const { path } = agentDirectory();
    const sockets = ['insecure-evidence', 'challenge', 'metrics'].map((group) => ({
      address: `unix:${join(path, group)}`,
      methods: [group],
    }));
    await startAgent({}, { sockets });
    const { trust } = await startMachine('tdx');
    const given = { collateral: String(trust.collateral), root: trust.roots };
    const on = (group: string) => doctor({ ...given, endpoint: join(path, group) });
    for (const group of ['insecure-evidence', 'challenge'])
      expect((await on(group)).says('evidence')).toMatch(/^fresh/);
    expect((await on('challenge')).says('agent')).toContain('no key was fetched from this socket');
    expect((await on('metrics')).mend).toMatchObject({
      code: 'UNAUTHORIZED',
      remedy: expect.stringContaining('"challenge"'),
    });
  });

  it('is not called genuine without its simulated root', async () => {
    const { directory, at } = await running();
    const { status, mend } = await doctor({ endpoint: directory.dstackSock, collateral: at('collateral.json') });
    expect([status, mend]).toMatchObject([1, { code: 'ISSUER_UNKNOWN', remedy: expect.stringContaining('--dev') }]);
  });
});

describe('the agent', () => {
  const leaveSocket = (path: string): unknown =>
    spawnSync(process.execPath, [
      '-e',
      "net.createServer().listen(process.argv[1], () => process.kill(process.pid, 'SIGKILL'))",
      path,
    ]);
  it.each([
    ['is absent', () => undefined, /no socket/, /Start the guest agent/],
    ['has a folder for its socket', (path: string) => mkdirSync(path), /is a folder/, /with rmdir/],
    ['left a stale socket', leaveSocket, /nothing listens/, /restart this container/],
    ['is silent', (path: string) => listening(() => undefined, path), /did not answer/, /restart it/],
    ['is another server', (path: string) => listening((_, out) => out.end('<html>'), path), /no JSON/, /address/],
  ])('%s', async (how, breakIt, found, remedy) => {
    const { config, directory } = await site();
    await breakIt(directory.dstackSock);
    const { status, mend, statuses } = await doctor({ config }, how === 'is silent' ? { timeoutMs: 200 } : {});
    expect(mend).toMatchObject({
      subject: 'agent',
      says: expect.stringMatching(found),
      remedy: expect.stringMatching(remedy),
    });
    expect([status, statuses['evidence']]).toEqual([3, 'not checked']);
  });

  it('at its tappd.sock is sent to its dstack.sock', async () => {
    const { config, directory } = await running();
    const { status, mend, text } = await doctor({ config, endpoint: directory.tappdSock });
    expect([status, mend]).toMatchObject([1, { subject: 'agent', remedy: expect.stringContaining('dstack.sock') }]);
    expect(text).not.toMatch(/too old|quoting service/);
  });

  it('without keys comes first only when nothing else explains it', async () => {
    const { config, kmsUrl } = await running({ kmsUrls: [`https://${CLOSED}`] });
    const down = await doctor({ config });
    expect([down.status, down.statuses['agent'], down.mend]).toMatchObject([
      3,
      'failed',
      { subject: 'KMS', code: 'KMS_UNREACHABLE' },
    ]);
    const { status, mend } = await doctor({ config, kmsUrl: [kmsUrl] });
    expect([status, mend]).toMatchObject([3, { subject: 'agent', code: 'NOT_READY' }]);
  });

  it('that replays evidence is found out', async () => {
    const { directory, at, config } = await running();
    const client = new DstackClient(directory.dstackSock);
    const recorded = JSON.stringify({ ...(await client.answerChallenge('ab')), version: '1', rev: '' });
    const endpoint = await listening(
      ({ url }, out) => out.writeHead(url === '/Info' ? 404 : 200).end(url === '/Info' ? '' : recorded),
      at('replay.sock'),
    );
    expect((await doctor({ config, endpoint })).mend).toMatchObject({
      subject: 'evidence',
      code: 'REPORT_DATA_MISMATCH',
    });
  });
});

describe('the KMS', () => {
  it('that is down fails, unless a replica serves', async () => {
    const { config, kms, kmsUrl } = await running();
    const both = await doctor({ config, kmsUrl: [`https://${CLOSED}`, kmsUrl] });
    expect([both.status, ...both.checks.slice(-2).map(({ status }) => status)]).toEqual([0, 'warning', 'ok']);
    await kms.stop(0);
    const { status, mend } = await doctor({ config });
    expect([status, mend]).toMatchObject([3, { subject: 'KMS', code: 'KMS_UNREACHABLE' }]);
  });

  it('with another root than the pin is refused', async () => {
    const { config, pin, at } = await site({ compose: { key_provider_id: OTHER_PIN } });
    expect((await doctor({ config })).checks.at(-1)).toMatchObject({
      code: 'KMS_NOT_TRUSTED',
      remedy: expect.stringContaining('pin'),
    });
    expect((await doctor({ config, rootCa: at('keys/tmp-ca.crt') })).says('KMS')).toContain('temporary CA');
    expect((await doctor({ config, rootCa: pin })).statuses['KMS']).toBe('ok');
    expect((await doctor({ config: (await running()).config, rootCa: OTHER_PIN })).status).toBe(1);
  });

  it('without a pin is not called the right one', async () => {
    const { checks } = await doctor({ config: (await site({ compose: { key_provider_id: '' } })).config });
    expect(checks.at(-1)).toMatchObject({ status: 'warning', says: expect.stringContaining('nothing here pins') });
  });

  it("is reached through the agent's proxy, as in an enclave", async () => {
    const { config } = await site({}, { proxy: `http://${CLOSED}` });
    expect((await doctor({ config })).checks.at(-1)).toMatchObject({ code: 'KMS_UNREACHABLE' });
  });

  it('of the host is left alone when the keys come from elsewhere', async () => {
    const { config, kmsUrl } = await site({ compose: { key_provider: 'local', key_provider_id: 'ab'.repeat(32) } });
    expect((await doctor({ config })).statuses['KMS']).toBe('not checked');
    expect((await doctor({ config, kmsUrl: [kmsUrl] })).says('KMS')).toContain('nothing here pins');
  });

  it('under another name than its own is refused', async () => {
    const { config, kmsUrl } = await running();
    const { mend } = await doctor({ config, kmsUrl: [kmsUrl.replace('localhost', '127.0.0.1')] });
    expect(mend).toMatchObject({ code: 'KMS_NOT_TRUSTED', remedy: expect.stringContaining('host name') });
  });
});

describe('collateral', () => {
  it('comes from a service', async () => {
    const { statuses, says } = await doctor({ config: (await running()).config, pccs: [await vendors(clock())] });
    expect([statuses['collateral'], statuses['KMS']]).toEqual(['ok', 'ok']);
    expect(says('clock')).toMatch(/within a minute of .* and /);
  });

  it.each([
    ['unreachable', async () => `http://${CLOSED}`, 3, 'COLLATERAL_UNAVAILABLE'],
    ['expired', () => vendors(clock() - 60 * DAY), 1, 'COLLATERAL_REJECTED'],
  ])('that is %s leaves evidence and KMS unchecked', async (_, service, exit, code) => {
    const { status, mend, statuses } = await doctor({ config: (await running()).config, pccs: [await service()] });
    expect([status, mend]).toMatchObject([exit, { subject: 'collateral', code }]);
    expect([statuses['evidence'], statuses['KMS']]).toEqual(['not checked', 'not checked']);
  });

  it.each([
    [404, /^The service answers, but not with/],
    [200, /is no collateral service/],
  ])('of a server that answers %d is not blamed on the network', async (status, remedy) => {
    const pccs = [await listening((_, out) => out.writeHead(status).end('<html>'))];
    expect((await doctor({ config: (await running()).config, pccs })).mend?.remedy).toMatch(remedy);
  });

  it('from the future leaves the clock in doubt, although the KMS has the same', async () => {
    const { statuses, mend } = await doctor({
      config: (await running()).config,
      pccs: [await vendors(clock() + 60 * DAY)],
    });
    expect([statuses['clock'], mend?.remedy]).toEqual(['warning', expect.stringContaining('Check the clock')]);
  });

  it('of a silent service is given up', async () => {
    const { directory, at } = await running();
    const config = (await site({ kmsUrls: [] }, { collateral_file: null, pccs_url: await listening(() => undefined) }))
      .config;
    const { mend } = await doctor(
      { config, endpoint: directory.dstackSock, root: [at('tdx-root.pem')] },
      { timeoutMs: 3000 },
    );
    expect(mend).toMatchObject({ subject: 'collateral', says: expect.stringContaining('took more than 3 s') });
  });

  it("in the agent's cache stands in for a service that is away", async () => {
    const cache = join(agentDirectory().path, 'cache');
    const { config, at, write } = await site({}, { collateral_file: null, collateral_cache_dir: cache });
    const intel = write(
      'intel.json',
      recordingJson(vendorAnswers(SEED, { now: clock() }).filter(({ url }) => url.includes('pccs'))),
    );
    mkdirSync(cache);
    const imported = await dstack(['collateral', 'import', intel, '--cache-dir', cache, '--root', at('tdx-root.pem')]);
    expect(imported.status, imported.stderr).toBe(0);
    const { statuses, says } = await doctor({ config });
    expect([statuses['KMS'], statuses['collateral'], says('collateral')]).toEqual([
      'ok',
      'warning',
      expect.stringContaining('cache'),
    ]);
  });

  it('in a file that has expired or is none must be renewed', async () => {
    const { config, write } = await running();
    for (const text of [recordingJson(vendorAnswers(SEED, { now: clock() - 60 * DAY })), 'nothing']) {
      const { status, mend } = await doctor({ config, collateral: write('old.json', text) });
      expect([status, mend]).toMatchObject([
        1,
        { subject: 'collateral', remedy: expect.stringContaining('collateral fetch') },
      ]);
    }
  });

  it('is renewed by the printed commands, although the agent gives no quote', async () => {
    const { config, at, write } = await site();
    const collateral = write('old.json', recordingJson(vendorAnswers(SEED, { now: clock() - 60 * DAY })));
    const { checks } = await doctor({ config, collateral, root: [at('tdx-root.pem')] });
    const [save, fetch] =
      String(checks.find(({ subject }) => subject === 'collateral')?.remedy).match(/(?<=`)\w[^`]+(?=`)/g) ?? [];
    const script = `${save}\n"$0" "$1" ${fetch?.slice('dstack '.length)} --pccs ${await vendors(clock())}`;
    await promisify(execFile)('sh', ['-ec', script, process.execPath, DSTACK], { cwd: at('.') });
    expect((await doctor({ config, collateral: at('renewed.json') })).statuses).toMatchObject({
      collateral: 'ok',
      KMS: 'ok',
    });
  });
});

describe('a wrong clock', () => {
  it.each([
    [60 * DAY, '60 days ahead of'],
    [-60 * DAY, '60 days behind'],
    [3 * 3600, '3 hours ahead of'],
  ])('of %d s is blamed before what follows from it', async (seconds, difference) => {
    const { status, mend } = await doctor({ config: (await running()).config }, { now: () => clock() + seconds });
    expect([status, mend]).toMatchObject([1, { subject: 'clock', says: expect.stringContaining(difference) }]);
  });

  it.each([
    ['tdx', -60 * DAY],
    ['nitro', 2 * 3600],
  ] as const)('shows on %s without a KMS', async (platform, seconds) => {
    const { agent, trust } = await startMachine(platform);
    const given = { endpoint: agent.directory.dstackSock, collateral: String(trust.collateral), root: trust.roots };
    expect((await doctor(given, { now: () => clock() + seconds })).mend).toMatchObject({ subject: 'clock' });
  });
});

it('a broken configuration comes first, and the rest is still tried', async () => {
  const { config, directory, at } = await running();
  writeFileSync(config, '{"default":{"core":{"platfrom":"tdx"}}}');
  const given = {
    config,
    endpoint: directory.dstackSock,
    collateral: at('collateral.json'),
    root: [at('tdx-root.pem')],
  };
  const { status, mend, statuses } = await doctor(given);
  expect([status, mend, statuses['agent']]).toMatchObject([1, { subject: 'configuration' }, 'ok']);
});

it('a mistake with which the agent still starts is a warning', async () => {
  const { config } = await site({}, { accepted_tcb_statuses: ['UpToDate', 'OutOfdate'] });
  expect((await doctor({ config })).checks[0]).toMatchObject({
    status: 'warning',
    says: expect.stringContaining('accepted_tcb_statuses'),
  });
});

it('wrong options are named before anything is tried', async () => {
  const { config, at } = await site();
  for (const given of [
    { kmsUrl: ['kms:8000'] },
    { rootCa: 'abcd' },
    { report: at('no/report.json') },
    { config: at('no.toml') },
    { endpoint: 'http://' },
  ])
    await expect(doctor({ config, ...given })).rejects.toMatchObject({ code: 'USAGE' });
});

it('URLs are printed without user, password and query', () => {
  expect(withoutCredentials('at https://me:p@ss@kms:1/a?key=b: refused, http://proxy?t=1')).toBe(
    'at https://kms:1/a: refused, http://proxy',
  );
});
