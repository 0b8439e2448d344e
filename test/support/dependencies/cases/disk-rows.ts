import type { ChildProcess } from 'node:child_process';
import { copyFileSync, readdirSync, readFileSync } from 'node:fs';
import { expect } from 'vitest';
import { segmentNames } from '../../../../src/kms/audit/segment-files.ts';
import { DSTACK } from '../../kms-process.ts';
import { Disk } from '../disk.ts';
import { isOutage } from '../fault.ts';
import { Kms } from '../kms.ts';
import { Link } from '../link.ts';
import { callers, origin } from '../origin.ts';
import { environment, NOWHERE } from '../service-process.ts';
import * as services from '../services.ts';
import { startVerifier } from '../verifier.ts';
import { eventually, pause } from '../waiting.ts';
import { FAULT_SECONDS, type Row } from './case.ts';

/** They write the audit log, and do all other work on files that is not synchronous. */
const LIBUV_THREADS = 4;

/** The disk has the key directory too, as it does by default. */
const auditLog: Row = async (site, _names, fault) => {
  const disk = new Disk(site, 'keys/audit');
  const kms = await Kms.start(site, { core: { cert_dir: disk.path('keys') }, keys: disk.content('keys'), disk });
  await disk.become(fault);
  if (isOutage(fault)) {
    await kms.refuses('NOT_READY', /AUDIT_LOG_UNWRITABLE/);
    await kms.isUnreadyFor('audit log');
    await disk.become('well');
    await kms.recovers();
  } else await kms.servesEveryKey(FAULT_SECONDS);
  const files = await segmentNames(disk.content('keys/audit'));
  const records = files.map((name) => readFileSync(disk.content('keys/audit', name), 'latin1')).join('');
  expect(records.match(/"GetKey"/g)?.length).toBeGreaterThanOrEqual(kms.served);
};

const collateralCache: Row = async (site, names, fault) => {
  const link = await Link.start(site, names, 'pccs.test', await services.collateralService(site));
  const disk = new Disk(site, 'cache');
  const urls = { pccs: `https://${link.host}` };
  const attestation = { collateral_file: null, collateral_cache_dir: disk.path('cache'), urls };
  const kms = await Kms.start(site, { core: { attestation }, disk });
  const stored = (): string[] => readdirSync(disk.content('cache')).filter((name) => /^tdx.*\.json$/.test(name));
  await eventually(() => expect(stored()).toHaveLength(1));
  const newcomers = (await callers()).ofPlatforms;
  await disk.become(fault);
  const [outcomes] = await Promise.all([
    Promise.all(newcomers.map((caller) => kms.ask(caller))),
    kms.servesEveryKey(FAULT_SECONDS),
  ]);
  expect(outcomes).toEqual(newcomers.map(() => 'key'));
  if (isOutage(fault)) await kms.log.complains(/the collateral directory cannot be written/);
  await disk.become('well');
  await eventually(() => expect(stored().length).toBeGreaterThanOrEqual(newcomers.length));
};

/** The fault begins while downloads are under way. */
const imageCache: Row = async (site, names, fault) => {
  const held: (() => void)[] = [];
  let isHolding = false;
  const hold = (): Promise<void> => new Promise((resolve) => (isHolding ? held.push(resolve) : resolve()));
  const link = await Link.start(site, names, 'images.test', await services.imageService(site, hold));
  const disk = new Disk(site, 'cache');
  const image = { download_url: `https://${link.host}/{OS_IMAGE_HASH}`, cache_dir: disk.path('cache') };
  const kms = await Kms.start(site, { core: { image }, disk });
  const [known = null, late = null, ...early] = (await callers()).ofImages;
  await kms.recovers(known);

  isHolding = true;
  const downloads = Promise.all(early.map((caller) => kms.ask(caller)));
  await eventually(() => expect(held).toHaveLength(LIBUV_THREADS));
  await disk.become(fault);
  isHolding = false;
  for (const release of held) release();
  await kms.servesEveryKey(FAULT_SECONDS);
  expect(await kms.ask(known)).toBe('key');
  if (isOutage(fault)) {
    expect(await kms.ask(late)).toMatch(/^INTERNAL_ERROR: .*the image cache/);
    await disk.become('well');
  }
  await downloads;
  for (const caller of [late, ...early]) await kms.recovers(caller);
};

/** Both caches are on the disk, and have failed before the KMS starts. */
const cachesAtStart: Row = async (site, names, fault) => {
  const link = await Link.start(site, names, 'pccs.test', await services.collateralService(site));
  const disk = new Disk(site, 'cache');
  if (fault !== 'moved') disk.atStart = fault;
  const urls = { pccs: `https://${link.host}` };
  const attestation = { collateral_file: null, collateral_cache_dir: disk.path('collateral'), urls };
  const image = { download_url: `${NOWHERE}/{OS_IMAGE_HASH}`, cache_dir: disk.path('images') };
  const kms = await Kms.start(site, { core: { attestation, image }, disk });
  await kms.servesEveryKey(3);
  if (isOutage(fault)) await kms.log.complains(/core\.image\.cache_dir: .*\n.*collateral_cache_dir: /);

  // The kernel keeps a process until its FUSE requests are answered, so only the end of its main thread can be seen.
  const hasEnded = ({ pid, exitCode }: ChildProcess): boolean =>
    exitCode !== null || /^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  kms.process.kill('SIGTERM');
  await eventually(() => expect(hasEnded(kms.process)).toBe(true), 30);
  await disk.become('well');
  await eventually(() => expect(kms.process.exitCode).toBe(0));

  const check = await disk.run([...DSTACK, 'kms', 'check', '--config', site.path('config.json')], await environment());
  let report = '';
  check.stdout?.on('data', (more: Buffer) => (report += more.toString()));
  await eventually(() => expect(hasEnded(check) && report).toMatch(/No failure in what was tried/));
  if (isOutage(fault)) expect(report).toMatch(/warning +core\.attestation\.collateral_cache_dir/);
};

const cachesOfVerifier: Row = async (site, names, fault) => {
  const link = await Link.start(site, names, 'pccs.test', await services.collateralService(site));
  const disk = new Disk(site, 'cache');
  if (fault !== 'moved') disk.atStart = fault;
  const verify = await startVerifier(site, disk, `https://${link.host}`);
  if (isOutage(fault)) {
    // The cache may hold the files which show that this is an image for development.
    const error = `the image cache ${fault === 'silent' ? 'does not respond' : 'cannot be read'}`;
    const refusal = { code: 'NOT_READY', error };
    expect(await verify()).toMatchObject([refusal, refusal]);
    await disk.become('well');
  }
  await eventually(async () => expect(await verify()).toMatchObject([{ is_valid: true }, { accepted: true }]));
};

/** A file that the KMS looks at before each decision. It allows nothing while it cannot be read. */
function watchedFile(name: string, settings: (path: string) => Record<string, unknown>, warning: RegExp): Row {
  return async (site, _names, fault) => {
    const disk = new Disk(site, name);
    copyFileSync((await origin()).path(name), disk.content(name));
    const kms = await Kms.start(site, { core: settings(disk.path(name)), disk });
    await disk.become(fault);
    if (fault === 'silent') {
      // A caller whose evidence the KMS remembers needs no collateral, but the KMS looks at that file every second.
      await pause(3);
      expect(await Promise.race([kms.ask(), pause(FAULT_SECONDS)])).not.toBe('key');
      await disk.become('well');
      await kms.log.complains(/the disk of a file did not respond/);
      return kms.recovers();
    }
    if (fault === 'slow') return kms.servesEveryKey(FAULT_SECONDS);
    await kms.log.complains(warning);
    await eventually(async () => expect(await kms.ask()).not.toBe('key'));
    if (fault === 'moved') copyFileSync(disk.content('elsewhere'), disk.content(name));
    else await disk.become('well');
    await kms.recovers();
  };
}

const policyFile = watchedFile(
  'policy.json',
  (path) => ({ auth_api: { file: { path } } }),
  /the policy file cannot be used/,
);
const collateralFile = watchedFile(
  'collateral.json',
  (path) => ({ attestation: { collateral_file: path } }),
  /the collateral file cannot be used/,
);

export const DISK_ROWS: Readonly<Record<string, Row>> = {
  'disk of the audit log': auditLog,
  'disk of the collateral cache': collateralCache,
  'disk of the image cache': imageCache,
  'disk of both caches, at the start': cachesAtStart,
  "disk of a Verifier's caches": cachesOfVerifier,
  'disk of the policy file': policyFile,
  'disk of the collateral file': collateralFile,
};
