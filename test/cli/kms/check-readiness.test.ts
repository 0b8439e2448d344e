import { spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { checkKms } from '../../../src/cli/kms/check/command.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { connectUnverified, lastRequestOver } from '../../../src/http/client/unpooled.ts';
import { CLOSED, listening, vendors } from '../../support/cli/doctor.ts';
import { configOf, createWorkspace, NOW, SEED } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { collateralKey } from '../../../src/attestation/collateral.ts';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { WANTED } from '../../support/signed-collateral.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

function operator() {
  const workspace = createWorkspace();
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  Object.assign(workspace.core, { onboard, auth_api: { type: 'dev' } });
  const at = (name: string): string => join(workspace.directory, name);
  const write = (name: string, text: string): string => (writeFileSync(at(name), text), at(name));
  const files = () =>
    readdirSync(workspace.directory, { recursive: true, encoding: 'utf8' }).map((name) => [
      name,
      statSync(at(name)).mtimeMs,
    ]);
  return {
    at,
    write,
    attestation: workspace.core['attestation'] as object,
    async start(more = {}) {
      const kms = createRootedKms(configOf(workspace, more));
      onTestFinished(() => kms.stop(0));
      await kms.start();
      return kms;
    },
    async check(more = {}) {
      const file = write('kms.json', JSON.stringify({ core: { ...workspace.core, ...more } }));
      const before = files();
      const { status, text } = await checkKms(file, {});
      expect(files()).toEqual(before);
      return `${status} ${text.at(-1)}`;
    },
  };
}

const OUTDATED = { appraisal: { accepted_tcb_statuses: ['SWHardeningNeeded'] } };
const OTHER_KMS = JSON.stringify({ kms: { mrAggregated: ['ab'.repeat(32)], allowAnyDevice: true } });
const REFUSED = /^1 Failed: [^.]*self-authorization/;

it.each<[string, (write: (name: string, text: string) => string) => object, RegExp, boolean]>([
  ['nothing is wrong', () => ({}), /^0 No failure.*Not checked: expiry.*ports/, true],
  ['it refuses its own firmware', () => OUTDATED, REFUSED, false],
  ['it need not accept its own firmware', () => ({ ...OUTDATED, insecure_skip_self_authorization: true }), /^0/, true],
  [
    'the policy lists another KMS',
    (write) => ({ auth_api: { type: 'file', file: { path: write('policy.json', OTHER_KMS) } } }),
    REFUSED,
    false,
  ],
  [
    'the collateral is of another root',
    (write) => (write('collateral.json', recordingJson(vendorAnswers(new Uint8Array(32), { now: NOW }))), {}),
    REFUSED,
    false,
  ],
])('kms check agrees with /ready when %s', async (_, change, expected, isReady) => {
  const { start, check, write } = operator();
  await (await start()).stop(0);
  const more = change(write);
  expect(await check(more)).toMatch(expected);
  const url = new URL(`https://127.0.0.1:${portOf(await start(more))}/ready`);
  const request = { body: null, headers: {}, maxBytes: 65_536, signal: AbortSignal.timeout(30_000) };
  const ready = async (): Promise<string> =>
    (await lastRequestOver(await connectUnverified(url, request.signal), url, request)).body.toString();
  await expect.poll(ready, { timeout: 30_000 }).not.toContain('not known yet');
  expect(JSON.parse(await ready())).toMatchObject({ ready: isReady });
});

it('fails an audit folder that is a file', async () => {
  const { check, write } = operator();
  expect(await check({ audit: { directory: write('file', '') } })).toMatch(
    /^1 Failed: core.audit.directory, audit log, served applications\./,
  );
});

it.for([
  ['has room', 'size=4g', 'true', 'ok'],
  ['is full', 'size=8m', '! cat /dev/zero >disk/filler', 'failed'],
  ['has no inode left', 'size=4g,nr_inodes=2', 'touch disk/filler', 'failed'],
  [
    'is full, and the log has allocated its room',
    'size=8m',
    'cp -r log/. disk && ! cat /dev/zero >disk/filler',
    'warning',
  ],
])('judges an audit disk that %s', async ([, options, fill, status], { skip }) => {
  const isMissing = spawnSync('unshare', ['-rm', 'true']).status !== 0;
  skip(isMissing && process.env['REQUIRE_DEVICES'] !== '1', 'needs a mount namespace');
  const { at, start, check } = operator();
  await (await start({ audit: { directory: at('log'), segment_mib: 1 } })).stop(0);
  expect(await check({ audit: { directory: at('disk'), segment_mib: 1 } })).toMatch(/^0/);
  const script = `mkdir disk && mount -t tmpfs -o ${options} tmpfs disk && ${fill} && "$0" "$1" kms check --config kms.json`;
  const { stdout } = spawnSync('unshare', ['-rm', 'sh', '-c', script, process.execPath, DSTACK], { cwd: at('.') });
  expect(String(stdout)).toMatch(new RegExp(`${status} +audit log`));
});

it.each([
  [0, false],
  [864_000, true],
])('with collateral in the cache from %i s ahead, the clock is wrong: %s', async (ahead, isWrong) => {
  const { at, write, check, attestation } = operator();
  const stored = createDevelopmentCollateral(createDevelopmentTdxPki(SEED), { now: NOW + ahead });
  mkdirSync(at('cache'));
  write(`cache/${collateralKey(WANTED)}.json`, collateralJson(stored));
  const online = { collateral_file: null, collateral_cache_dir: at('cache'), urls: { pccs: await vendors(NOW) } };
  expect(await check({ attestation: { ...attestation, ...online } })).toMatch(
    isWrong ? /^1 Failed: collateral cache\./ : /^0/,
  );
});

it('fails for damaged revocations in the cache', async () => {
  const { at, write, check, attestation } = operator();
  mkdirSync(at('cache'));
  write(`cache/revoked-${'0'.repeat(16)}-${'0'.repeat(12)}-${'0'.repeat(16)}.json`, '{');
  const online = { collateral_file: null, collateral_cache_dir: at('cache'), urls: { pccs: await vendors(NOW) } };
  expect(await check({ attestation: { ...attestation, ...online } })).toMatch(/^1 Failed: collateral cache\./);
});

it('warns of an image server that is away', async () => {
  const { check } = operator();
  const asking = (server: string) => check({ image: { download_url: `${server}/{OS_IMAGE_HASH}` } });
  expect(await asking(await listening((_, out) => out.writeHead(404).end()))).not.toContain('image server');
  for (const server of [`http://${CLOSED}`, await listening((_, out) => out.writeHead(502).end())])
    expect(await asking(server)).toMatch(/^0.*Warnings: [^.]*image server/);
});
