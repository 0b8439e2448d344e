// `npm run test:compat`: everything that a recorded release offered is still there, what it stored still opens, and
// its commands and clients work against today's services.
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { sampleOf } from '../../test/support/sample.ts';
import { tryAdoption } from './adoption.ts';
import { buildRelease } from './build-release.ts';
import { tryChallenges } from './challenges.ts';
import { Checkout } from './checkout.ts';
import { DECLARED } from './declared-surface.ts';
import { lostFacts, readFacts, RECORDINGS, REPOSITORY } from './facts.ts';
import { tryMixedReplicas } from './mixed-replicas.ts';
import { tryPlatformRules, trySendingPlatforms } from './platform-rules.ts';
import { inCopyOf, inTemporaryFolder, OBSERVED, type Observed, readStored } from './read-stored.ts';
import { tryReleasedClients } from './released-clients.ts';
import { tryReleasedCommands } from './released-commands.ts';
import { tryFleetCommands } from './released-fleet.ts';
import { trySentences } from './released-sentences.ts';
import { sdkVersionProblems } from './sdk-versions.ts';
import { holdingSettings } from './settings.ts';

function hasCommand(version: string, words: string): boolean {
  return readFacts(join(RECORDINGS, version, 'commands.txt')).some((fact) => fact.startsWith(`dstack ${words} `));
}

const checkout = new Checkout(REPOSITORY);
const versions = readdirSync(RECORDINGS).toSorted((one, other) => one.localeCompare(other, 'en', { numeric: true }));
/** These releases are built and run, and their files are opened. The declarations and settings of all are checked. */
const tried = [...sampleOf('releases', versions.slice(0, -1), 1), ...versions.slice(-1)];
/** A fleet's scenario takes longest, so a sample runs each of its two directions with one release. */
const withFleet = tried.filter((version) => hasCommand(version, 'fleet apply'));
const withFleetCommands = sampleOf('released fleet commands', withFleet, 1);
const withReplicas = sampleOf('released replicas', withFleet, 1);
process.env['NODE_COMPILE_CACHE'] = join(REPOSITORY, 'build/compile-cache');

void test('each SDK that has changed since the last release has a higher version', () => {
  const [commit = ''] = readFacts(join(RECORDINGS, versions.at(-1) ?? '', 'commit.txt'));
  assert.deepEqual(sdkVersionProblems(REPOSITORY, commit), []);
});

void test("today's services say the sentences that releases decide by", (t) =>
  inTemporaryFolder(() => trySentences(t, checkout)));

for (const version of versions) {
  const folder = join(RECORDINGS, version);
  const superseded = readFacts(join(folder, 'superseded.txt'));
  const keeps = (part: string, current: (recorded: readonly string[]) => string[] | Promise<string[]>): void => {
    const recorded = readFacts(join(folder, `${part}.txt`));
    void test(`${version}, ${part}: ${recorded.length} facts`, async () => {
      assert.notEqual(recorded.length, 0);
      const expected = recorded.filter((fact) => superseded.includes(fact));
      assert.deepEqual(lostFacts(recorded, await current(recorded)), expected);
    });
  };
  for (const [part, factsOf] of Object.entries(DECLARED)) keeps(part, () => factsOf(checkout));
  keeps('settings', (recorded) => holdingSettings(checkout, recorded));
  if (!tried.includes(version)) continue;

  const archive = join(folder, 'stored.tar.gz');
  let observed: Promise<Observed> | undefined;
  for (const part of OBSERVED) keeps(part, async () => (await (observed ??= readStored(checkout, archive)))[part]);
  const [commit = ''] = readFacts(join(folder, 'commit.txt'));
  const has = (words: string): boolean => hasCommand(version, words);
  void test(`${version}, its commands against today's services`, (t) =>
    inCopyOf(archive, () => tryReleasedCommands(t, { release: buildRelease(commit), today: checkout, has })));
  if (withFleetCommands.includes(version))
    void test(`${version}, its fleet commands against today's replicas`, (t) =>
      inCopyOf(archive, () => tryFleetCommands(t, buildRelease(commit), checkout)));
  if (withReplicas.includes(version))
    void test(`${version}, today's fleet commands against its replicas`, (t) =>
      inCopyOf(archive, () => tryFleetCommands(t, checkout, buildRelease(commit))));
  if (has('kms epochs rollback'))
    void test(`${version}, its replica beside today's`, (t) =>
      inCopyOf(archive, () => tryMixedReplicas(t, { release: buildRelease(commit), today: checkout, has })));
  if (!readFacts(join(folder, 'settings.txt')).some((fact) => fact.includes('gcp_projects'))) {
    void test(`${version}, today's policy service enforces platforms for its KMS`, (t) =>
      inTemporaryFolder(() => tryPlatformRules(t, { release: buildRelease(commit), today: checkout, has })));
    if (has('policy list'))
      void test(`${version}, send-policy refuses the platforms that it cannot read`, () =>
        inTemporaryFolder(async () => trySendingPlatforms({ release: buildRelease(commit), today: checkout, has })));
  }
  if (has('kms issuer'))
    void test(`${version}, its KMS is adopted with its keys`, () =>
      inCopyOf(archive, () => tryAdoption({ release: buildRelease(commit), today: checkout, has })));
  if (readFacts(join(folder, 'typescript.txt')).some((fact) => fact.includes('answerChallenge')))
    void test(`${version}, challenges pass its programs and today's`, (t) =>
      inCopyOf(archive, () => tryChallenges(t, buildRelease(commit), checkout)));
  void test(`${version}, its clients against today's services`, (t) =>
    tryReleasedClients(t, buildRelease(commit), checkout));
}
