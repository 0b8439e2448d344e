// `dstack fleet status` prints one problem for one cause.
import { spawnSync } from 'node:child_process';
import { globSync } from 'node:fs';
import { expect, it } from 'vitest';
import { factOf } from '../../../../src/cli/fleet/finding.ts';
import { judge } from '../../../../src/cli/fleet/judge/judge.ts';
import { withoutEffects } from '../../../../src/cli/fleet/judge/effects.ts';
import type { Picture } from '../../../../src/cli/fleet/state/picture.ts';
import { problemLines } from '../../../../src/cli/fleet/judge/problem-lines.ts';
import type { AdminPort, Replica } from '../../../../src/cli/fleet/state/replicas.ts';
import { NOTHING_RETURNED } from '../../../../src/cli/fleet/machines/returned-values.ts';
import { PolicyDocument } from '../../../../src/cli/policy/document.ts';
import { newRoot, project } from '../../../support/cli/project.ts';
import {
  held,
  statusWith,
  replica,
  lost,
  FILE,
  ROTATED,
  pictureOf,
  WITNESS,
  PEER,
  textOf,
  A,
} from '../../../support/fleet/pictures.ts';

const LACKING = replica('a', { isReady: false }, PEER);
const HOLDING = replica('b', { rootEpoch: 1 }, { ...PEER, roots: held('retired', 'current') });
const NOT_ALLOWED = replica('b', { isReady: false }, { ...PEER, roots: held('unknown') });
const REPLACING = { leak: { rootEpoch: 1, machines: ['a'], versions: [] }, leaving: [A] };

it.each<[string, Replica[], Partial<Picture>, string]>([
  ['a replica that lacks a root', [LACKING, HOLDING], ROTATED, 'ROOT_MISSING'],
  [
    'an old fleet file',
    [A],
    { returned: { ...NOTHING_RETURNED, holders: ['bob'] }, leaving: [replica('x')] },
    'OLD_FLEET_FILE',
  ],
  ['a root that nobody has', [LACKING], ROTATED, 'ROOT_NOWHERE'],
  ['the loss of all disks', [lost('a', '00')], {}, 'KEYS_LOST'],
  ['a KMS that the policy refuses', [A, NOT_ALLOWED], {}, 'NOT_READY'],
  [
    'a leak before its activation',
    [replica('x', { isReady: false, port: null }), lost('y', '00')],
    REPLACING,
    'LEAK_OPEN',
  ],
])('prints one problem for %s', (_, replicas, more, expected) => {
  const picture = pictureOf(replicas, more);
  const problems = judge(picture).filter((one) => !['risk', 'unchecked', 'note'].includes(factOf(one)));
  expect(problems.length).toBeGreaterThan(1);
  expect(withoutEffects(picture, problems).map(({ code }) => code)).toEqual([expected]);
});

const RETIRED = ['x', 'y'].map((name) =>
  replica(name, { measurement: name === 'x' ? 'aa'.repeat(32) : 'bb'.repeat(32) }),
);
const ALLOWING_RETIRED = {
  ...FILE,
  ...new PolicyDocument(
    JSON.stringify({ kms: { mrAggregated: RETIRED.map((one) => one.measurement), allowAnyDevice: true } }),
  ).review(),
  digest: FILE.digest,
};
const COMPLAINT = statusWith({ name: 'policy', status: 'warning', detail: 'the policy service refuses its file' });
const AHEAD = { revision: { number: 6, hash: 'aa', isRefusing: false } };

it.each<[string, Replica[], string]>([
  ['is in force, and lacks the replica', [NOT_ALLOWED], 'the policy allows what was revoked'],
  ['the replicas refuse', [{ ...WITNESS, ...NOT_ALLOWED, revision: WITNESS.revision }], 'lacks revision 6'],
  ['the service refuses', [replica('a', AHEAD, { status: COMPLAINT })], 'is older than revision 6'],
])('prints one problem, and each lost revocation, for an old policy that %s', (_, replicas, cause) => {
  const picture = pictureOf(replicas, { store: ALLOWING_RETIRED, retired: RETIRED });
  const problems = judge(picture).filter((one) => !['risk', 'unchecked', 'note'].includes(factOf(one)));
  const lines = problemLines(picture, withoutEffects(picture, problems));
  expect(lines.filter((line) => line.startsWith('PROBLEM'))).toEqual([expect.stringContaining(cause)]);
  expect(lines.filter((line) => line.includes('revoke-kms'))).toEqual(
    RETIRED.map((one) => `    dstack policy revoke-kms --measurement ${one.measurement} --policy p`),
  );
});

it('lists the lost replicas and roots too, without which a renumbered policy would stop the fleet', () => {
  const successor = replica('a', { ...AHEAD, isAdopted: false, measurement: 'cc'.repeat(32), rootEpoch: 1 });
  const picture = pictureOf([successor], { ...ROTATED, firstSafeEpoch: 1, store: FILE });
  const lines = problemLines(
    picture,
    judge(picture).filter(({ code }) => code === 'POLICY_DIFFERS'),
  );
  expect(lines.flatMap((line) => /^ +dstack policy (\S+)/.exec(line)?.[1] ?? [])).toEqual([
    'allow-kms',
    'register-root',
    'register-root',
    'move',
    'activate-root',
  ]);
  // No listed replica has made these roots.
  expect(lines.filter((line) => line.includes('--insecure-unverified'))).toHaveLength(2);
});

const copyAt = (path: string) => ({ ...FILE, path, revision: AHEAD.revision, undone: null });

it('repairs an old policy from a newer backup, which has the stays too, and otherwise asks for them', () => {
  const picture = pictureOf([replica('a', { ...AHEAD, rootEpoch: 1 })], { ...ROTATED, store: FILE });
  const cause = judge(picture).filter(({ code }) => code === 'POLICY_DIFFERS');
  const commandsWith = (path?: string) => {
    const lines = problemLines({ ...picture, newerCopy: path === undefined ? null : copyAt(path) }, cause);
    return lines.filter((line) => line.startsWith('    '));
  };
  expect(commandsWith('backups/1/p')).toEqual([expect.stringMatching(/ cp backups\/1\/p p$/)]);
  expect(commandsWith().at(-1)).toContain('dstack policy stay');
});

it('loses no edit if the command that takes a backup’s policy is pasted twice', async () => {
  const { at, folder, read, write } = await project({ 'my policy': 'unsent', saved: 'backup' });
  const store = { ...FILE, path: at('my policy') };
  const picture = pictureOf([replica('a', AHEAD)], { store });
  const lines = problemLines(
    { ...picture, newerCopy: copyAt(at('saved')) },
    judge(picture).filter(({ code }) => code === 'POLICY_DIFFERS'),
  );
  const paste = () => spawnSync('sh', ['-c', lines.filter((line) => line.startsWith('    ')).join('\n')]).status;
  expect([paste(), read('my policy')]).toEqual([0, 'backup']);
  write('my policy', 'repaired');
  expect([paste(), read('my policy')]).toEqual([1, 'repaired']);
  expect(globSync('*.before-repair-*/*', { cwd: folder }).map((path) => read(path))).toEqual(['unsent']);
});

it('says that a folder may be old, and offers no revocation of KMSs that only its newer copy knows', () => {
  const rootEpochs = [1, 2].map((n) => ({ caPubkey: newRoot(), k256Pubkey: `02${String(n).repeat(64)}` }));
  const policy = { rootEpochs, currentRootEpoch: 1, kms: { mrAggregated: ['cc'.repeat(32)] } };
  const picture = pictureOf([A], {
    store: { ...FILE, parts: new PolicyDocument(JSON.stringify(policy)).review().parts },
  });
  expect(judge(picture).map(({ code }) => code)).toContain('UNKNOWN_KMS');
  const shown = withoutEffects(picture, judge(picture));
  expect(shown.map(({ code }) => code)).not.toContain('UNKNOWN_KMS');
  expect(shown.map(({ text }) => text)).toContainEqual(expect.stringContaining('the problems below may not be real'));
});

it('names a remedy for a replica that the policy lacks, but only if its policy refuses it', () => {
  const status = statusWith({ name: 'self', status: 'failed', detail: 'it fails' });
  const textWith = (roots: AdminPort['roots']) =>
    textOf('NOT_READY', [replica('a', { isReady: false }, { status, roots })], { store: ALLOWING_RETIRED });
  expect(textWith(held('unknown'))).toContain('If it was revoked, remove its entry');
  expect(textWith(held('current'))).toBe('a: it fails');
});
