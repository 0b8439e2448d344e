import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { createKmsApp } from '../../../src/app/kms/kms.js';
import { recordingJson } from '../../../src/attestation/recording.js';
import { checkKms } from '../../../src/cli/kms/check/command.js';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.js';
import { requestUnverified } from '../../../src/http/client/unpooled.js';
import { CLOSED, listening } from '../../support/cli/doctor.js';
import { configOf, createWorkspace, NOW } from '../../support/development-kms.js';
import { portOf } from '../../support/recorded-kms.js';

vi.mock(import('node:fs/promises'), async (original) => {
  const real = await original();
  return { ...real, statfs: vi.fn(real.statfs) as typeof statfs };
});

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
    write,
    async start(more = {}) {
      const kms = createKmsApp(configOf(workspace, more));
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
  ['it need not accept its own firmware', () => ({ ...OUTDATED, enforce_self_authorization: false }), /^0/, true],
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
  const ready = async (): Promise<string> => (await requestUnverified(url, request)).body.toString();
  await expect.poll(ready, { timeout: 30_000 }).not.toContain('not known yet');
  expect(JSON.parse(await ready())).toMatchObject({ ready: isReady });
});

it('a full disk fails unless the audit log has allocated its room', async () => {
  const [fresh, used] = [operator(), operator()];
  await (await used.start()).stop(0);
  expect(await fresh.check()).toMatch(/^0/);
  expect(await fresh.check({ audit: { directory: fresh.write('file', '') } })).toMatch(/^1 Failed: audit log\./);
  vi.mocked(statfs).mockResolvedValue(Object.assign(await statfs('.'), { blocks: 1, bfree: 0, bavail: 0 }));
  onTestFinished(() => void vi.mocked(statfs).mockReset());
  expect(await fresh.check()).toMatch(/^1 Failed: audit log\./);
  expect(await used.check()).toMatch(/^0.*Warnings: [^.]*audit log/);
});

it('warns of an image server that is away', async () => {
  const { check } = operator();
  const asking = (server: string) => check({ image: { download_url: `${server}/{OS_IMAGE_HASH}` } });
  expect(await asking(await listening((_, out) => out.writeHead(404).end()))).not.toContain('image server');
  for (const server of [`http://${CLOSED}`, await listening((_, out) => out.writeHead(502).end())])
    expect(await asking(server)).toMatch(/^0.*Warnings: [^.]*image server/);
});
