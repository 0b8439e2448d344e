// The judge is pure, so these pictures are written by hand. sequences.test.ts has real ones.
import { create } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { GetStatusResponseSchema } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { factOf } from '../../../../src/cli/fleet/finding.ts';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { judge } from '../../../../src/cli/fleet/judge/judge.ts';
import type { Picture } from '../../../../src/cli/fleet/state/picture.ts';
import type { Replica } from '../../../../src/cli/fleet/state/replicas.ts';
import { historyOf } from '../../../../src/kms/rotation/key-history.ts';
import { PRODUCTION_FLEET, writeFleet } from '../../../support/fleet/production-file.ts';
import {
  held,
  statusWith,
  replica,
  lost,
  FILE,
  ROTATED,
  pictureOf,
  findingsOf,
  WITNESS,
  numbered,
  SAVED,
  PEER,
  textOf,
  A,
  B,
} from '../../../support/fleet/pictures.ts';

function problemsOf(replicas: Replica[], more: Partial<Picture> = {}): string {
  const problems = findingsOf(replicas, more).filter((one) => !['risk', 'unchecked', 'note'].includes(factOf(one)));
  return problems.map(({ code, subject }) => `${code} ${subject}`.trim()).join(', ');
}

it.each<[string, Replica[], Partial<Picture>, string]>([
  ['a sound fleet', [A, B], {}, ''],
  ['one machine twice', [A, replica('b', { id: 'a' })], {}, 'SAME_MACHINE b'],
  ['a leaving address that leads to a replica', [A], { leaving: [{ ...B, id: 'a' }] }, 'SAME_MACHINE b, NOT_RETIRED b'],
  ['a renamed entry', [A], { leaving: [{ ...A, name: 'b' }] }, 'NOT_RETIRED b'],
  [
    'swapped addresses',
    [A, B],
    { savedLogs: new Map(Object.entries({ a: ['b'], b: ['a'] })) },
    'OTHER_MACHINE a, OTHER_MACHINE b',
  ],
  ['a log that was saved twice', [A, B], { savedLogs: new Map(Object.entries({ a: ['a'], b: ['a'] })) }, ''],

  ['another policy', [replica('a', { policyDigest: 'other' })], {}, 'POLICY_DIFFERS p'],
  ['a policy without a digest', [replica('a', { policyDigest: '' })], {}, ''],
  ['an unreachable policy', [replica('a', { policyDigest: null })], {}, 'POLICY_SILENT'],

  ['a service behind the master', [WITNESS, B], numbered(6), 'POLICY_BEHIND p, REVISION_MISSED b'],
  [
    'a file of another lineage',
    [replica('a', { policyDigest: 'other', revision: { number: 6, hash: 'aa', isRefusing: false } })],
    { store: { ...numbered(7).store, follows: () => false } },
    'POLICY_DIFFERS p',
  ],
  [
    'one replica behind the master, and one that has it',
    [
      replica('a', { revision: { number: 6, hash: 'aa', isRefusing: false } }),
      replica('b', { policyDigest: 'other', revision: { number: 5, hash: 'bb', isRefusing: false } }),
    ],
    numbered(6),
    'POLICY_BEHIND p',
  ],
  ['a file behind too', [WITNESS], { store: { ...FILE, follows: () => false } }, 'REVISION_LOST p'],
  ['a master whose higher number proves nothing', [WITNESS], numbered(7), 'REVISION_LOST p'],
  [
    'a master that was made from the lost revision',
    [WITNESS],
    { store: { ...numbered(7).store, isMadeFrom: () => true } },
    'POLICY_BEHIND p',
  ],
  [
    'a restored database that only a backup shows',
    [A],
    {
      store: { ...FILE, isDatabase: true, follows: () => false },
      newerCopy: { ...FILE, revision: { number: 6, hash: 'aa' }, undone: null },
    },
    'REVISION_LOST p, REVISION_MISSED a',
  ],
  [
    'a proxy that repeats the highest revision',
    [replica('a', { revision: { number: 0xffff_ffff, hash: 'aa', isRefusing: false } })],
    numbered(7),
    '',
  ],

  ['only old copies', [A, B], ROTATED, 'OLD_COPY a, OLD_COPY b'],
  ['only the thief', [{ ...A, port: null }], { ...ROTATED, firstSafeEpoch: 1 }, 'LEAKED_ROOT a'],
  ['a confirmed rollback', [replica('a', {}, { roots: held('current', 'served') })], ROTATED, ''],
  [
    'a replica that missed a rotation',
    [{ ...A, isReady: false }, replica('b', { rootEpoch: 1 }, { roots: held('retired', 'current') })],
    ROTATED,
    'ROOT_MISSING a, NOT_READY a',
  ],
  ['lost disks', [lost('a', null), lost('b', '00')], { store: null }, 'KEYS_LOST b'],
  [
    'lost disks before the last step after a leak',
    [lost('a', '00')],
    { store: null, leak: { rootEpoch: 1, machines: [], versions: [] } },
    'LEAK_OPEN, KEYS_LOST a',
  ],
  ['the lost disk of a fleet of one', [lost('a', null)], { store: null }, 'NO_MACHINE_TO_RESTORE'],
  ['a leak record that never came into force', [A], { appLeaks: [{ appId: 'ab', appEpoch: 1 }] }, 'LEAK_OPEN ab'],
  [
    'an old policy',
    [replica('a', {}, { findings: [{ code: 'ROLLBACK', peer: '', text: '' }] })],
    {},
    'POLICY_WENT_BACK a',
  ],
  [
    'an epoch that only the workstation remembers',
    [A],
    { rolledBackApps: [{ appId: 'ab', appEpoch: 1, highest: 1, since: 0 }] },
    'POLICY_WENT_BACK ab',
  ],
  [
    'applications that were not asked about',
    [replica('a', {}, { findings: [{ code: 'NOT_CHECKED', peer: '', text: '' }] })],
    {},
    '',
  ],
  ['a peer that differs', [replica('a', {}, PEER), B], {}, 'EPOCHS a'],
  ['a peer that is left out', [replica('a', {}, PEER)], { without: ['b'] }, ''],

  ['a clock that is behind', [A, replica('b', { clockAhead: -1_200_000 })], {}, 'CLOCK b'],
  ["the workstation's clock", [A, B].map((one) => ({ ...one, clockAhead: 1e8 })), {}, 'CLOCK'],
  ['a warning', [replica('a', {}, { status: statusWith({ name: 'audit log', status: 'warning' }) })], {}, 'WARNING a'],
])('judges %s', (_, replicas, more, expected) => {
  expect(problemsOf(replicas, more)).toBe(expected);
});

it.each([
  [[], FILE, []],
  [['retired'], FILE, []],
  [['a'], FILE, [expect.stringContaining('complete list of callers from the audit log of a')]],
  [[], null, [expect.stringContaining('the fleet file names no policy file')]],
])('says when it could not look for versions that pin a leaked root: %j', (unread, store, expected) => {
  const applications = { history: historyOf('part', []), unread, unlisted: [], joined: null };
  const details = { applications, sinceLastBackup: 'nothing' as const, unpinnedProviders: [], cutLogs: [] };
  const moved = replica('a', { rootEpoch: 1 }, { roots: held('retired', 'current') });
  const findings = findingsOf([moved], { ...ROTATED, store, firstSafeEpoch: 1, details });
  expect(findings.flatMap(({ text }) => (text.includes('pins a leaked root') ? text : []))).toEqual(expected);
});

it.each<[string, Replica[], string[]]>([
  ['without a backup', [A, B], ['NO_BACKUP']],
  ['without an admin port', [{ ...A, port: null }], ['NO_BACKUP']],
  ['with a backup', [A, replica('b', {}, SAVED)], []],
  [
    'with a backup of an earlier root',
    [replica('a', {}, { ...SAVED, roots: held('current', 'registered') })],
    ['NO_BACKUP'],
  ],
  ['on one host', [replica('a', {}, SAVED), { ...B, host: 'a' }], ['NOTE']],
  ['on unknown hosts', [replica('a', { host: null }, SAVED), { ...B, host: null }], []],
])('says what host updates can take from replicas %s', (_, replicas, codes) => {
  expect(findingsOf(replicas).flatMap(({ code, text }) => (/\bhost\b/.test(text) ? code : []))).toEqual(codes);
});

it.each([
  ['sound', ['00'], []],
  ['missing', null, ['NO_BACKUP']],
  ['damaged', [], ['BACKUP_DUE']],
  ['of another root', ['99'], ['BACKUP_DUE']],
])("takes no receipt for a backup when the folder's own is %s", (_, rootsInLastBackup, codes) => {
  const file = readFleetFile(writeFleet(PRODUCTION_FLEET));
  const fleet = { ...file, config: { ...file.config, backup: { threshold: 2, holders: [] } } };
  const findings = findingsOf([replica('a', {}, SAVED)], { fleet, rootsInLastBackup });
  expect(findings.flatMap(({ code, text }) => (text.includes('host updates') ? code : []))).toEqual(codes);
});

it.each([
  [{ daysLeft: 21 }, []],
  [{ daysLeft: 20 }, ['DISK_FILLING']],
  [{ daysLeft: 300, lackingBytes: 1n }, ['DISK_TOO_SMALL']],
  [undefined, ['NOTE']],
])('the forecast %o stops no step, and gives %j', (forecast, codes) => {
  const { auditForecast } = create(GetStatusResponseSchema, { auditForecast: forecast });
  const replicas = [replica('a', {}, { status: { ...statusWith(), auditForecast } })];
  expect(findingsOf(replicas).flatMap(({ code, text }) => (text.includes('audit log') ? code : []))).toEqual(codes);
  expect(problemsOf(replicas)).toBe('');
});

it.each([
  ['serves', 'https://b', 'PEER_SILENT'],
  ['is unknown', 'https://z', 'NOT_CHECKED'],
])('a replica that gets no answer from a peer that %s', (_, peer, code) => {
  const findings = [{ code: 'NOT_CHECKED', peer, text: peer }];
  const found = findingsOf([replica('a', {}, { findings }), replica('b')]);
  expect(found.filter(({ text }) => text.includes(peer)).map((one) => one.code)).toEqual([code]);
});

it('does not report a peer that is left out', () => {
  const a = replica('a', {}, { findings: [{ code: 'NOT_CHECKED', peer: 'https://b', text: 'https://b' }] });
  const found = findingsOf([a], { machines: [a, B], without: ['b'] });
  expect(found.filter(({ text }) => text.includes('https://b'))).toEqual([]);
});

it('gives one finding for an unreachable replica, although its peers miss it too', () => {
  const findings = [{ code: 'NOT_CHECKED', peer: 'https://b', text: 'https://b does not answer' }];
  const down: Replica = { ...B, state: 'down', code: 'DOWN', why: 'https://b gives no answer' };
  const found = findingsOf([replica('a', {}, { findings }), replica('c', {}, { findings }), down]);
  expect(found.filter(({ text }) => text.includes('https://b')).map(({ code }) => code)).toEqual(['DOWN']);
});

it('gives one finding for a full audit log, with the way to make room', () => {
  const status = statusWith({ name: 'audit log', status: 'failed', detail: 'no space is left' });
  const found = findingsOf([replica('a', { isReady: false }, { status })]).filter(({ code }) => code === 'NOT_READY');
  expect(found.map(({ text }) => text)).toEqual([expect.stringMatching(/no space is left.*To make room/)]);
});

it('does not send an adopted replica without keys to `apply` alone, which joins no such replica', () => {
  expect(textOf('WAITING_FOR_KEYS', [A, { ...lost('b', null), isAdopted: true }])).toContain('Join it by hand');
  expect(textOf('WAITING_FOR_KEYS', [A, lost('b', '00')])).toBe('b: it waits for its keys. Run `dstack fleet apply`');
});

it('does not have an adopted replica removed for a new address', () => {
  const replicas = [A, B, replica('c')];
  const changed = (...keys: string[]) => textOf('REPLACED', replicas, { outdated: new Map([['c', keys]]) });
  expect(changed('admin')).toBe('c: the fleet file now has another admin address for it. Run `dstack fleet apply`');
  expect(changed('url', 'admin')).toContain('Delete c, and run `dstack fleet apply`');
  expect(changed('url', 'adopted')).toContain('remove this one from the fleet file');
  const leak = { rootEpoch: 1, machines: ['c'], versions: [] };
  expect(textOf('REPLACED', replicas, { outdated: new Map([['c', ['url']]]), leak })).toContain('remove this one');
});

it("has a fetched policy's revocations merged whatever its revision, since unsent edits raise the own one", () => {
  const down: Replica = { ...A, state: 'down', code: 'DOWN', why: '' };
  expect(textOf('POLICY_NOT_SHOWN', [down], numbered(9))).toContain(
    'every revocation that only the fetched file has, whatever its revision',
  );
});

it('says that making room deletes records which no backup has', () => {
  const status = statusWith({ name: 'audit log', status: 'failed', detail: 'no space is left' });
  expect(textOf('NOT_READY', [replica('a', { isReady: false }, { status })])).toMatch(
    /Copy audit\/a to other storage.*acknowledge.*deletes/,
  );
});

const WITH_NEW_KEYS = { served: [{ composeHash: 'v', highestAppEpoch: 4 }] };
const BEGAN_LATER = { ...WITH_NEW_KEYS, earlier: [{ composeHash: 'v', firstEpoch: 3 }] };

it.each([
  ['is left alone', {}, []],
  ['is allowed', { allowed: ['v'] }, [4]],
  ['has had new keys', WITH_NEW_KEYS, [5]],
  ['has had new keys, whatever was confirmed', { ...WITH_NEW_KEYS, rollbacks: [3] }, [5]],
  ['is covered by the next mark', { ...WITH_NEW_KEYS, lastLeaked: 4, highest: 5 }, []],
  ['began with a later epoch', BEGAN_LATER, [5]],
  ['was cleared by a confirmation', { ...BEGAN_LATER, rollbacks: [3] }, []],
])('a version from before a mark that %s', (_, change, numbers) => {
  const earlier = [{ composeHash: 'v', firstEpoch: 2 }];
  const app = {
    appId: 'shop',
    lastLeaked: 2,
    highest: 3,
    allowed: [],
    earlier,

    served: [],
    rollbacks: [],
    ...change,
  };
  const found = findingsOf([A, B], { leakedApps: [app] }).filter(({ subject }) => subject === 'shop');
  expect(found.map(({ command }) => command)).toEqual(
    numbers.map((to) => `dstack fleet rotate --leaked --app shop --to ${to}`),
  );
});

it('warns against the restart of a service that alone remembers a lost revision', () => {
  const [first] = findingsOf([replica('a', { policyDigest: null })], numbered(6));
  expect(JSON.stringify(first)).toContain('read its log before you restart it');
});

it('does not call an entry new whose machine was retired', () => {
  const picture = { ...pictureOf([A, B], { retired: [B] }), replicas: [A], machines: [A] };
  expect(judge(picture).find(({ code }) => code === 'NEW_REPLICA')?.text).toContain('may be an old copy');
});

it('asks for no second restore when a machine has got the keys', () => {
  const restored = { ...lost('b', '00'), url: 'https://b:1', hasKeys: true };
  expect(findingsOf([lost('a', '00'), restored])[0]).toMatchObject({
    code: 'KEYS_LOST',
    subject: 'b',
    text: expect.stringContaining('`dstack kms finish b:1`'),
  });
});

it('asks only for the next number if the policy file was edited by hand', () => {
  const store = { ...FILE, revision: { number: 6, hash: 'bb' }, follows: () => false, isMadeFrom: () => true };
  expect(textOf('REVISION_LOST', [WITNESS], { store })).toMatch(/edited by hand.*\n +dstack policy renumber --after 6/);
});
