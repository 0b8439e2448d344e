import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import {
  lockoutLines,
  lockouts,
  proofNotices,
  standingIn,
  UNKNOWN_POLICY,
} from '../../../src/cli/kms/check/lockouts.ts';
import { servedApps } from '../../../src/cli/kms/check/past-releases.ts';
import { POLICY_FORMAT } from '../../../src/kms/policy/file/policy-format.ts';

const APP = 'a1'.repeat(20);
const VERSION = { composeHashes: ['c1'.repeat(32)], allowAnyDevice: true };
const GATES = { sevSnpKeyRelease: false, nitroEnclaveKeyRelease: true, nitroTpmKeyRelease: true, gcpProjects: ['1'] };
const onGcp = (gcpProject?: string) => ({ teeVariant: 'dstack-gcp-tdx', gcpProject });
const [TDX, SNP, NITRO_TPM] = ['tdx', 'amd-sev-snp', 'aws-nitro-tpm'].map((name) => ({ teeVariant: `dstack-${name}` }));

/** Each record is a second later than the one before it, and they take turns in the logs of two root epochs. */
function served(...records: readonly (object | undefined)[]): ReturnType<typeof servedApps> {
  const folder = mkdtempSync(join(tmpdir(), 'log-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'epoch-1'));
  const lines = records.map((record, at) =>
    JSON.stringify({ time: new Date(at * 1000), release: 'GetAppKey', appId: APP, ...TDX, ...record }),
  );
  for (const [turn, log] of ['epoch-1', '.'].entries()) {
    const own = lines.filter((_, at) => at % 2 === turn);
    writeFileSync(join(folder, log, 'audit-000000000000001.jsonl'), ['damaged', ...own, ''].join('\n'));
  }
  return servedApps([folder]);
}

async function lockoutsOf(entry: unknown, ...records: readonly (object | undefined)[]) {
  const { apps } = POLICY_FORMAT.understand({ apps: entry === null ? {} : { [APP]: entry } }, []).parts;
  return lockouts(await served(...records), GATES, standingIn.bind(null, apps ?? new Map()), []);
}

it.each<[string, unknown, object | undefined]>([
  ['a default platform', VERSION, TDX],
  ['a named platform', { ...VERSION, platforms: ['nitro-tpm'] }, NITRO_TPM],
  ['a listed project', { ...VERSION, gcpProjects: ['1'] }, onGcp('1')],
  ['a platform that the entry excludes', { ...VERSION, platforms: ['tdx'] }, SNP],
  ['a project that the entry excludes', { ...VERSION, gcpProjects: ['1'] }, onGcp('2')],
  ['an application without a version', { ...VERSION, composeHashes: [] }, SNP],
  ['an application without an entry', null, SNP],
  ['a KMS', VERSION, { ...SNP, release: 'GetKmsKey' }],
  ['an event', VERSION, { ...SNP, release: undefined }],
  ['an unknown platform', VERSION, { teeVariant: 'other' }],
])('does not stop for %s', async (_, entry, record) => expect(await lockoutsOf(entry, record)).toEqual([]));

it.each<[unknown, object | undefined, RegExp]>([
  [{ ...VERSION, platforms: ['sev-snp'] }, SNP, /on sev-snp, whose setting/],
  [{ ...VERSION, platforms: ['gcp-tdx'] }, onGcp('2'), /in project 2, and core\.gcp_projects lacks it/],
  [{ ...VERSION, platforms: ['gcp-tdx'] }, onGcp(), /a project that the log does not name/],
  [{ composeHashes: 5 }, SNP, /on sev-snp, whose setting/],
])('stops for a closed gate: %j, %j', async (entry, record, cause) => {
  expect(await lockoutsOf(entry, record)).toEqual([
    { appId: APP, causes: [expect.stringMatching(cause)], command: null },
  ]);
});

it('stops for an entry without platforms, and advises every platform on which it was served', async () => {
  const [found] = await lockoutsOf(VERSION, TDX, onGcp('1'), onGcp('1'), NITRO_TPM);
  expect(found?.causes).toEqual([expect.stringMatching(/on gcp-tdx, nitro-tpm, and .* admits only tdx and nitro\./)]);
  expect(found?.command).toBe(
    `dstack policy allow --app-id ${APP} --platform gcp-tdx --platform nitro-tpm --platform tdx`,
  );
  expect(found && lockoutLines(found, 'it').slice(1)).toEqual([
    expect.stringContaining('run `it`'),
    expect.stringContaining(`--without ${APP}`),
  ]);
  expect(found && lockoutLines(found, null)).toHaveLength(2);
});

it('lets the gates decide under another policy, unless the application is left out', async () => {
  const apps = await served(NITRO_TPM, onGcp('1'), onGcp('2'), { ...SNP, appId: `${APP}0` }, { ...SNP, appId: 5 });
  expect(await lockouts(apps, GATES, UNKNOWN_POLICY, [])).toMatchObject([
    { causes: [expect.stringContaining('project 2')] },
  ]);
  expect(await lockouts(apps, GATES, UNKNOWN_POLICY, [APP])).toEqual([]);
});

it('keeps the last machine of each place', async () => {
  const apps = await served({ deviceId: 'first' }, { deviceId: 'second' }, { deviceId: 'last' }, onGcp('1'));
  expect(apps.get(APP)?.machines.map(({ deviceId, gcpProject }) => [deviceId, gcpProject])).toEqual([
    ['last', undefined],
    ['', '1'],
  ]);
});

it.each<[object[], string | null]>([
  [[{}, { release: 'SignCert' }], null],
  [[{}, {}, { rootEpoch: 1 }, { rootEpoch: 1, appEpoch: 1 }, { release: 'SignCert' }], null],
  [[{ release: 'IssueSvid' }, { release: 'IssueJwtSvid' }], 'SVIDs, tokens'],
  [[{}, { rootEpoch: 1 }, {}], 'earlier keys'],
  [[{ appEpoch: 1 }, {}, {}, { appEpoch: 1 }], 'earlier keys'],
  [[{ appEpoch: 1 }, { release: 'GetKey' }], 'earlier keys, keys by direct calls'],
])('names what needs a proof in %j', async (records, needs) => {
  expect(proofNotices(await served(...records))).toEqual(needs === null ? [] : [`${APP} has got ${needs}`]);
});
