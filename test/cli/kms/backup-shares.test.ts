import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { generateX25519Identity } from 'age-encryption';
import { expect, it, onTestFinished } from 'vitest';
import type { CommandIo } from '../../../src/cli/command-io.ts';
import { ownShare } from '../../../src/cli/kms/backup/inputs.ts';
import { restoreKms, type RestoreOptions } from '../../../src/cli/kms/backup/restore.ts';
import { verifyBackupFile } from '../../../src/cli/kms/backup/verify.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { type Backup, readBackup, writeBackup } from '../../../src/kms/backup/backup-file.ts';
import { sealBackup } from '../../../src/kms/backup/seal.ts';
import { signBackup } from '../../../src/kms/backup/signatures.ts';
import { hashesOf, rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { servedUpTo } from '../../../src/kms/epochs/served-record.ts';

const vector = (name: string): string => readFileSync(new URL(`../../vectors/backup/${name}`, import.meta.url), 'utf8');
const released = readBackup(vector('version-1.json'));
const newRoot = () => generateRootKeys(randomBytes, 1_800_000_000);
const [retired, current, drill] = [newRoot(), newRoot(), newRoot()];
const seal = (...roots: (typeof drill)[]): Promise<Backup> =>
  sealBackup({ tmpCaKey: drill.tmpCaKey, roots }, released, { random: randomBytes, now: 0 });
const production = await seal(retired, current);

/** What a holder's commands say about a file. */
async function asHolder(file: Backup, expectedRoot: string | null = file.roots[0]?.k256Pubkey ?? '') {
  const kms = await startFakeServer();
  onTestFinished(kms.close);
  kms.respond = (_, response) => void response.writeHead(400).end('{"error":"not now"}');
  const warnings: string[] = [];
  const io: CommandIo = {
    readFile: async (path) => Buffer.from(path === 'key' ? vector('identities.txt') : writeBackup(file)),
    now: () => 0,
    out() {},
    err: (line) => void warnings.push(line),
  };
  const options: RestoreOptions = {
    backup: 'file',
    identity: 'key',
    ...(expectedRoot === null ? {} : { expectedRoot }),
    measurement: '',
    acceptTcbStatus: [],
    acceptAdvisory: [],
    root: [],
    pccs: [kms.url],
    certificateHost: [],
    amdKds: kms.url,
  };
  const restore = await restoreKms(kms.url, options, io).catch(String);
  const verify =
    expectedRoot === null
      ? null
      : await verifyBackupFile('file', { expectedRoot, identity: 'key' }, io).then(({ text }) => text[0], String);
  return { verify, restore, asked: kms.asked.length, warnings };
}

it.each([
  ["a drill's file", drill, 2, production],
  ["a drill's file of format 1", drill, 1, production],
  ['a file that only a retired root has signed', retired, 2, production],
  ['a file of format 2, from one of format 1', drill, 2, released],
] as const)('a share is refused when it was copied into %s', async (_, root, version, { holders }) => {
  const copied = expect.stringContaining('copied into this file from another backup');
  const forged = signBackup({ ...(await seal(root)), version, holders }, [root.k256]);
  expect(await asHolder(forged)).toMatchObject({ verify: copied, restore: copied, asked: 0 });
});

it('restore turns to a KMS only for the expected root, and names the root when none is expected', async () => {
  const root = hex(current.k256.publicKey);
  expect(await asHolder(production, root)).toMatchObject({ asked: 1, warnings: [] });
  expect(await asHolder(production, hex(drill.k256.publicKey))).toMatchObject({
    restore: expect.stringContaining(`is of root ${root}`),
    asked: 0,
  });
  expect(await asHolder(production, null)).toMatchObject({ asked: 1, warnings: [expect.stringContaining(root)] });
});

it('format 1 opens with a warning', async () => {
  const warning = expect.stringContaining('has format 1');
  expect(await asHolder(released)).toMatchObject({
    verify: expect.stringContaining('Your key opens'),
    asked: 1,
    warnings: [warning, warning],
  });
});

it('a record of served epochs that was cut verifies with a warning', async () => {
  const appEpochs = new Map(Array.from({ length: 10_001 }, (_, at) => [String(at).padStart(40, '0'), 1]));
  const state = { served: { ...servedUpTo(hashesOf([drill]), 0), appEpochs }, domain: '' };
  const keys = { tmpCaKey: drill.tmpCaKey, roots: [drill] };
  expect(await asHolder(await sealBackup(keys, released, { random: randomBytes, now: 0 }, state))).toMatchObject({
    verify: expect.stringContaining('intact'),
    warnings: [expect.stringContaining('only under the newest policy')],
  });
});

const reading = (text: string): CommandIo => ({
  readFile: async () => Buffer.from(text),
  now: () => 0,
  out() {},
  err() {},
});

it('the chain hash as the expected root covers the CA key too', async () => {
  const verify = (root: typeof retired) =>
    verifyBackupFile('file', { expectedRoot: rootEpochHash([root]) }, reading(writeBackup(production)));
  expect((await verify(retired)).text[0]).toContain('intact');
  await expect(verify({ ...retired, rootCaKey: drill.rootCaKey })).rejects.toThrow('is of root');
});

it('a holder is told what is wrong with an identity file, and not its content', async () => {
  const key = await generateX25519Identity();
  for (const [text, reason] of [
    [key, 'no share for your key'],
    [`\n${key.slice(0, -1)}`, 'in line 2'],
    ['age-encryption.org/v1\n', 'is encrypted'],
    ['', 'has no age secret key'],
  ] as const) {
    const error = await ownShare(production, 'key', reading(text)).catch(String);
    expect(error).toContain(reason);
    expect(error).not.toContain(key.slice(20, 40));
  }
});

it('refuses a key in place of its file, and a file too large for keys', async () => {
  const io = reading(vector('identities.txt').padEnd(64 * 1024 + 1));
  await expect(ownShare(production, await generateX25519Identity(), io)).rejects.toEqual(
    refusedWith('USAGE', '--identity takes a file, not the key'),
  );
  await expect(ownShare(production, 'key', io)).rejects.toEqual(refusedWith('USAGE', 'is larger than 65536 bytes'));
});

it("calls a share damaged that its holder's key does not open", async () => {
  const holders = production.holders.map((one, at, all) => ({ ...one, share: (all.at(at - 1) ?? one).share }));
  await expect(ownShare({ ...production, holders }, 'key', reading(vector('identities.txt')))).rejects.toEqual(
    refusedWith('REFUSED', 'is damaged'),
  );
});
