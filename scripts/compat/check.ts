// `npm test -- compat`: the promises of "What a release keeps" in docs/upgrading.md.
import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { sampleOf } from '../../test/support/sample.ts';
import { tryAdoption } from './adoption.ts';
import { buildRelease } from './build-release.ts';
import { Checkout, type Releases } from './checkout.ts';
import { DECLARED } from './declared-surface.ts';
import { lostFacts, readFacts, RECORDINGS, REPOSITORY } from './facts.ts';
import { namesInChangelog, withoutStep } from './gone-names.ts';
import { tryMixedReplicas } from './mixed-replicas.ts';
import { inCopyOf, type Observed, readStored } from './read-stored.ts';
import { tryFleetUpgrade, tryFleetWithDatabase } from './released-fleet.ts';
import { sdkVersionProblems } from './sdk-versions.ts';
import { holdingSettings } from './settings.ts';

const today = new Checkout(REPOSITORY);
const versions = readdirSync(RECORDINGS).toSorted((one, other) => one.localeCompare(other, 'en', { numeric: true }));
const last = versions.at(-1) ?? '';
const recordOf = (version: string, part: string): string => join(RECORDINGS, version, `${part}.txt`);
const archiveOf = (version: string): string => join(RECORDINGS, version, 'stored.tar.gz');
const [commit = ''] = readFacts(recordOf(last, 'commit'));
process.env['NODE_COMPILE_CACHE'] = join(REPOSITORY, 'build/compile-cache');

const observations = new Map<string, Promise<Observed>>();
function observed(version: string): Promise<Observed> {
  const reading = observations.get(version) ?? readStored(today, archiveOf(version));
  observations.set(version, reading);
  return reading;
}

void test('each SDK that has changed since the last release has a higher version', () =>
  assert.deepEqual(sdkVersionProblems(REPOSITORY, commit), []));

// Each takes minutes, so a sample has the last release and one earlier.
for (const version of [...sampleOf('earlier releases', versions.slice(0, -1), 1), last])
  void test(`${version}, its stored data opens`, async () => {
    const recorded = readFacts(recordOf(version, 'stored'));
    assert.notEqual(recorded.length, 0);
    const superseded = existsSync(recordOf(version, 'superseded')) ? readFacts(recordOf(version, 'superseded')) : [];
    assert.deepEqual(lostFacts(recorded, (await observed(version)).stored), superseded.toSorted());
  });

const named = namesInChangelog(today.read('CHANGELOG.md'), JSON.parse(today.read('package.json')).version);
/** A stored fleet is outdated under a later release, so the same fields come with another exit status. */
const withoutStatus = (facts: readonly string[]): string[] => facts.map((fact) => fact.replace(/ \(exit \d\)/, ''));
function keepsNames(part: string, factsOf: (recorded: readonly string[]) => string[] | Promise<string[]>): void {
  void test(`${last}, a name that is gone has its step in the changelog: ${part}`, async () => {
    const recorded = withoutStatus(readFacts(recordOf(last, part)));
    assert.notEqual(recorded.length, 0);
    const current = withoutStatus(await factsOf(recorded));
    assert.deepEqual(withoutStep(lostFacts(recorded, current), current, named), []);
  });
}
for (const [part, factsOf] of Object.entries(DECLARED)) keepsNames(part, () => factsOf(today));
keepsNames('settings', (recorded) => holdingSettings(today, recorded));
for (const part of ['json', 'metrics'] as const) keepsNames(part, async () => (await observed(last))[part]);

const releases = (): Releases => ({ release: buildRelease(commit), today });
void test(`${last}, its KMS is adopted with its keys`, () => inCopyOf(archiveOf(last), () => tryAdoption(releases())));
void test(`${last}, its replica beside today's`, (t) =>
  inCopyOf(archiveOf(last), () => tryMixedReplicas(t, releases())));
void test(`${last}, its fleet is upgraded`, (t) => inCopyOf(archiveOf(last), () => tryFleetUpgrade(t, releases())));
void test(`${last}, its fleet with a database is taken over`, () =>
  inCopyOf(archiveOf(last), () => tryFleetWithDatabase(releases())));
