import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { FormatError, tryRead } from '../../../src/lib/errors/format-error.ts';
import { ageDecrypt, type AgeKey, generateAgeKey, readAgeKey } from '../../../src/kms/backup/age.ts';
import { type Backup, readBackup } from '../../../src/kms/backup/backup-file.ts';
import { checkHolders } from '../../../src/kms/backup/holders.ts';
import { type BackedUpKeys, holderOfShare, openBackup, sealBackup } from '../../../src/kms/backup/seal.ts';
import { verifyBackup } from '../../../src/kms/backup/signatures.ts';
import { requireProgram } from '../../support/require-program.ts';

const vector = (name: string): string => readFileSync(new URL(`../../vectors/backup/${name}`, import.meta.url), 'utf8');
const text = vector('version-1.json');
const stored = readBackup(text);
const keys: AgeKey[] = [...vector('identities.txt').matchAll(/(age1\w+)\n(.+)/g)].map(
  ([, recipient = '', identity = '']) => ({ recipient, identity }),
);
const SCALARS = ['01', '02', '03', '04', '05'].map((byte) => byte.repeat(32));

const scalarsOf = ({ tmpCaKey, roots }: BackedUpKeys): string[] =>
  [tmpCaKey, ...roots.flatMap(({ rootCaKey, k256 }) => [rootCaKey, k256])].map(({ scalar }) => hex(scalar));
const sharesOf = ({ holders }: Backup, all: readonly AgeKey[]): Promise<Uint8Array[]> =>
  Promise.all(all.map(async (key, at) => (await ageDecrypt(key, holders[at]?.share ?? '')) ?? new Uint8Array()));
const named = (name: string): string => text.replace(/"name": ".*"/, `"name": "${name}"`);
const shares = await sharesOf(stored, keys);

it('opens a stored backup of version 1', async () => {
  verifyBackup(stored, null);
  expect(scalarsOf(await openBackup(stored, shares.slice(1)))).toEqual(SCALARS);
});

it('opens with every set of at least 3 of 5 shares, and with no other', async () => {
  const five = [...keys, await generateAgeKey(), await generateAgeKey()];
  const policy = { threshold: 3, holders: five.map(({ recipient }, at) => ({ name: `${at}`, recipient })) };
  const backup = await sealBackup(await openBackup(stored, shares), policy, { random: randomBytes, now: 0 });
  const all = await sharesOf(backup, five);
  for (let set = 0; set < 32; set++) {
    const some = all.filter((_, at) => set & (1 << at));
    const result = await openBackup(backup, some).then(scalarsOf, (error: Error) => error.message);
    expect(result).toEqual(some.length >= 3 ? SCALARS : 'the shares do not open this backup');
  }
  await expect(openBackup(backup, [...all.slice(3), ...shares.slice(2)])).rejects.toThrow('do not open');
});

it('refuses a backup that contains other keys than it names', async () => {
  const held = await openBackup(stored, shares);
  const [first, second] = held.roots as [BackedUpKeys['roots'][0], BackedUpKeys['roots'][0]];
  const holders = keys.map(({ recipient }, at) => ({ name: `${at}`, recipient }));
  // The first reading is the one that is encrypted; later ones sign.
  const readings = [second.k256.scalar];
  const k256 = Object.defineProperty(new K256Key(first.k256.scalar), 'scalar', {
    get: () => readings.pop() ?? first.k256.scalar,
  });
  const rootCaKey = { scalar: second.rootCaKey.scalar, spki: first.rootCaKey.spki } as typeof first.rootCaKey;
  for (const lying of [
    { ...first, rootCaKey },
    { ...first, k256 },
  ])
    await expect(
      sealBackup({ ...held, roots: [second, lying] }, { threshold: 2, holders }, { random: randomBytes, now: 0 }),
    ).rejects.toThrow('contains other keys than it names');
});

it('finds a changed bit in any byte of the file', () => {
  const accepted = [...Buffer.from(text).keys()].filter((at) => {
    const changed = Buffer.from(text);
    changed.writeUInt8(changed.readUInt8(at) ^ 1, at);
    return !(tryRead(() => verifyBackup(readBackup(changed), null)) instanceof FormatError);
  });
  expect(accepted).toEqual([]);
});

it('reads a file and a name of the greatest length', () => {
  expect(
    readBackup(
      named('x'.repeat(64))
        .padStart(2 ** 19)
        .padEnd(2 ** 20),
    ).holders[0]?.name,
  ).toHaveLength(64);
});

it('does not open with a changed header or tag', async () => {
  const ciphertext = stored.ciphertext.replace(/.{32}$/, '0'.repeat(32));
  for (const change of [{ createdAt: 1 }, { ciphertext }])
    await expect(openBackup({ ...stored, ...change }, shares)).rejects.toThrow('do not open');
});

it('takes only the signature of a pinned root, and none that cannot be read', () => {
  const [first = '', second = ''] = stored.roots.map(({ k256Pubkey }) => k256Pubkey);
  const damaged = { ...stored, signatures: stored.signatures.with(1, { k256: '00'.repeat(65) }) };
  verifyBackup(damaged, [first]);
  expect(() => verifyBackup(damaged, [second])).toThrow('the signature of root epoch 1 does not verify');
  expect(() => verifyBackup(stored, ['other'])).toThrow(`is of root ${second}, not of other`);
});

it('finds no holder for a share that was copied into the file of other holders', async () => {
  const holders = keys.map(({ recipient }, at) => ({ name: `${at}`, recipient }));
  const backup = await sealBackup(
    await openBackup(stored, shares),
    { threshold: 2, holders },
    { random: randomBytes, now: 0 },
  );
  const [share = new Uint8Array()] = await sharesOf(backup, keys);
  expect(holderOfShare(backup, share)?.name).toBe('0');
  const renamed = backup.holders.map((holder) => ({ ...holder, name: `other ${holder.name}` }));
  expect(holderOfShare({ ...backup, holders: renamed }, share)).toBeUndefined();
});

it.each([
  ['format version 3', text.replace('"version": 1', '"version": 3')],
  ['is not a KMS backup', '{}'],
  ['roots is empty', JSON.stringify({ ...JSON.parse(text), roots: [] })],
  ['is less than 2', JSON.stringify({ ...JSON.parse(text), threshold: 1 })],
  ['lacks that of a root', JSON.stringify({ ...JSON.parse(text), signatures: [] })],
  ['must have 1 to 64 characters', named('')],
  ['must have 1 to 64 characters', named('x'.repeat(65))],
  ['is larger than', ' '.repeat(2 ** 20 + 1)],
])('says of a file: %s', (reason, content) => {
  expect(() => readBackup(content)).toThrow(reason);
});

it('reads keys and files of the age program', async (context) => {
  requireProgram(context, 'age');
  const made = execFileSync('age-keygen', { encoding: 'utf8', stdio: 'pipe' });
  const [, recipient = '', identity = ''] = /(age1\w+)\n(.+)/.exec(made) ?? [];
  expect(await readAgeKey(identity)).toEqual({ recipient, identity });
  const armored = execFileSync('age', ['--armor', '-r', recipient], { input: shares[0], encoding: 'utf8' });
  expect(await ageDecrypt({ recipient, identity }, armored)).toEqual(shares[0]);
});

it.each([
  ['core.backup.threshold', 1, keys[1]?.recipient],
  ['exceeds the 2 holders', 3, keys[1]?.recipient],
  ['is also that of an earlier holder', 2, keys[0]?.recipient],
  ['is a secret key', 2, keys[1]?.identity],
  ['SSH and plugin keys', 2, 'ssh-ed25519 AAAA'],
  ['the recipient of b is not a valid', 2, `${keys[1]?.recipient.slice(0, -4)}qqqq`],
  // The point 0, for which anybody could compute the shared secret.
  ['the recipient of b is not a valid', 2, `age1${'q'.repeat(52)}5cu47z`],
])('refuses a configuration: %s', async (reason, threshold, recipient) => {
  const holders = [
    { name: 'a', recipient: keys[0]?.recipient },
    { name: 'b', recipient },
  ];
  const core = { auth_api: { type: 'file', file: { path: 'policy.json' } }, backup: { threshold, holders } };
  const check = async (): Promise<void> => checkHolders(completedConfig({ core }, 'kms.toml').backup);
  const error = await check().catch(String);
  expect(error).toContain(reason);
  expect(error).not.toContain(recipient);
});
