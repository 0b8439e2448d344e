// The real commands against real fleets, with what happens to operators (docs/design/testing.md). FLEET_RUNS and
// FLEET_SEED make a longer or another run. A failure prints its steps, which can become a scenario here.
import { afterAll, describe, expect, it, vi } from 'vitest';
import { DAY, MINUTE, sequenceOf } from '../../support/fleet/sequences/draw.ts';
import type { Kind } from '../../support/fleet/sequences/site.ts';
import { Stage } from '../../support/fleet/sequences/stage.ts';
import { type Step, STEP_NAMES } from '../../support/fleet/sequences/steps.ts';
import { requirePostgres } from '../../support/postgres.ts';
import { sampleOf } from '../../support/sample.ts';

const RUNS = Number(process.env['FLEET_RUNS'] ?? 0);
const SEED = Number(process.env['FLEET_SEED'] ?? 1);
/** By default: a lost log before an activation, a fleet whose machines are all gone, and an old copy at a second leak; and two of a team. */
const SEEDS = RUNS > 0 ? Array.from({ length: RUNS }, (_, at) => SEED + at) : [19, 28, 29, 2, 6];

// Most of a sequence's time is spent waiting.
vi.setConfig({ testTimeout: 900_000, maxConcurrency: 5 });
const stage = new Stage();
afterAll(() => stage.close());

const SERVED: Kind = { origin: 'described', policy: 'served', replicas: 2 };
const COPY: Kind = { ...SERVED, policy: 'copy' };
const FOREIGN: Kind = { ...SERVED, policy: 'foreign' };
const SINGLE: Kind = { ...SERVED, replicas: 1, hasTls: true };
const ADOPTED: Kind = { origin: 'adopted', policy: 'served', replicas: 3 };

const SHARED: Kind = { ...SERVED, policy: 'shared' };
const DATABASE: Kind = { ...SERVED, policy: 'database' };

const ROTATION: Step[] = [['prepareRoot'], ['activateRoot']];
const ROOT_LEAK: Step[] = [['leakRoot'], ['activateAfterLeak'], ['revokeAfterLeak']];

const SCENARIOS: Readonly<Record<string, readonly [Kind, ...Step[]]>> = {
  'a second leak of an application': [SERVED, ['leakApp', 'next number'], ['leakApp', 'same number']],
  'a revocation at the service before a new replica': [COPY, ['revokeAtService'], ['addReplica']],
  'an upgrade under a policy that fleet.toml does not name': [FOREIGN, ['upgrade']],
  'only the leaked root answers': [SINGLE, ...ROOT_LEAK, ['serveOldCopy', 'all', 'both']],
  'an admin address leads to another replica at the adoption': [
    ADOPTED,
    ['forgetAdoption'],
    ['misdirect', 1, 'admin'],
    ['apply'],
  ],
  'a leak without a living old machine': [SERVED, ['lose', 'all', 'disk'], ...ROOT_LEAK],
  'a version is allowed before the activation after a leak, and an enclave runs on': [
    SINGLE,
    ['startEnclave'],
    ['leakRoot'],
    ['allowNewVersions'],
    ['activateAfterLeak'],
    ['renewInEnclave'],
    ['revokeAfterLeak'],
  ],
  'an admin address leads to another replica at a backup': [SERVED, ['misdirect', 1, 'admin'], ['backup']],
  'an admin address is a balancer': [
    SERVED,
    ['fillLogs'],
    ['balance', 0],
    ['verifyLog', 0],
    ['balance', 0],
    ['backup'],
  ],
  'one machine under two names at a retirement': [ADOPTED, ['misdirect', 1, 'both'], ['retire', 0]],
  'the only replica loses its disk': [SINGLE, ['lose', 'all', 'disk'], ['apply']],
  'an entry by hand that names no device': [SINGLE, ['editByHand']],
  'the certificate of the policy service is about to end': [SINGLE, ['ageCertificate']],
  'a revocation in a policy file that is mounted alone': [SINGLE, ['mountPolicyAlone'], ['revokeAtService']],
  'an old copy answers after a planned rotation': [SERVED, ...ROTATION, ['serveOldCopy', 0, 'both']],
  'a clock that is ahead, and one that is behind': [
    SERVED,
    ['shiftClock', 1, 2 * DAY],
    ['status'],
    ['shiftClock', 0, -20 * MINUTE],
  ],
  'a backup under a fast clock': [SINGLE, ['shiftOwnClock', 3 * DAY], ['backup'], ['shiftOwnClock', 0], ...ROTATION],
  'a backup and a leak while the policy service is down': [
    SERVED,
    ['editByHand'],
    ['stopPolicy'],
    ['backup'],
    ['stopPolicy'],
    ['leakApp', 'next number'],
  ],
  'a stale copy before the activation after a leak': [
    COPY,
    ['leakRoot'],
    ['staleCopy', 'first'],
    ['activateAfterLeak'],
    ['revokeAfterLeak'],
  ],
  'a rotation of adopted replicas': [ADOPTED, ...ROTATION],
  'the address of the only replica with keys leads to one without': [
    SINGLE,
    ['lose', 0, 'disk'],
    ['backup'],
    ['misdirect', 1, 'url'],
    ['apply'],
  ],
  'a second leak whose app epoch is raised without a mark': [
    SERVED,
    ['leakApp', 'next number'],
    ['raiseWithoutMark'],
    ['leakApp', 'next number'],
  ],
  'the same number again, after the only log of a new version was lost': [
    SINGLE,
    ['leakApp', 'next number'],
    ['revokeAll'],
    ['lose', 'all', 'disk'],
    ['apply'],
    ['leakApp', 'same number'],
  ],
  'a new version pins the leaked root': [
    SINGLE,
    ['leakRoot'],
    ['activateAfterLeak'],
    ['deployWithLeakedPin'],
    ['revokeAfterLeak'],
  ],
  'at a leak, the address of the only machine with keys leads to one without': [
    SERVED,
    ['lose', 0, 'disk'],
    ['boot', 0],
    ['misdirect', 1, 'both'],
    ...ROOT_LEAK,
  ],
  'an adopted machine that waits for keys is retired': [ADOPTED, ['lose', 0, 'disk'], ['boot', 0], ['retire', 0]],
  'a backup with a later date': [SINGLE, ['postdateBackup'], ['rotateApp']],
};

/** Each is played with both stores. */
const OF_A_TEAM: Readonly<Record<string, readonly Step[]>> = {
  'a restore that one replica has missed': [['restorePolicy', 'one misses']],
  'a restore, and a further edit': [['restorePolicy', 'all see'], ['deploy'], ['apply']],
  'edits raise a restored policy above the lost revision': [
    ['restorePolicy', 'all see'],
    ['raiseRevision', 3],
  ],
  'a colleague rotates without the new replica': [['shareFolder'], ['addReplica'], ['actAsColleague', 'rotate']],
  'after a leak, a colleague has the old folder and a pipeline the old version': [
    ['shareFolder'],
    ...ROOT_LEAK,
    ['actAsColleague', 'apply'],
    ['repeatFirstDeploy'],
  ],
  'a pipeline deploys while a replica is added': [['deployDuring', 'apply'], ['revokeAtService']],
};

const SEQUENCES = [
  ...Object.entries(SCENARIOS).map(([title, [kind, ...steps]]) => [`scenario: ${title}`, { kind, steps }] as const),
  ...Object.entries(OF_A_TEAM).flatMap(([title, steps]) =>
    [SHARED, DATABASE].map((kind) => [`team, ${kind.policy}: ${title}`, { kind, steps }] as const),
  ),
  ...SEEDS.map((seed) => [`seed ${seed}`, sequenceOf(seed)] as const),
];

describe.concurrent('every success is true, and all advice makes progress', () => {
  for (const [title, sequence] of RUNS > 0 ? SEQUENCES : sampleOf('sequences', SEQUENCES, 3))
    it(title, (context) => {
      if (sequence.kind.policy === 'database') requirePostgres(context);
      return stage.play(title, sequence);
    });
});

const COMMANDS = ['apply', 'rotate --activate', 'rotate --leaked --activate', 'rotate --leaked --app --to'];
const OUTCOMES = [
  ...COMMANDS.flatMap((command) => [`${command} -> 0`, `${command} -> 4`]),
  ...['status', 'backup', 'rotate --app --to', 'rotate --leaked --revoke'].map((command) => `${command} -> 0`),
  ...['status', 'apply'].map((command) => `${command} -> 1`),
  ...['rotate', 'rotate --leaked'].map((command) => `${command} -> 4`),
  'backup -> 3',
];
/** No incident here spoils a disk, so `wipe` is left out. */
const REMEDIES =
  `run start without restore mend-address set-clock start-policy merge-policy deliver-policy change-policy
  recover-policy add-replicas remove-replica replace-replicas inspect`.split(/\s+/);

if (RUNS >= 300)
  it('a long run has met every step, outcome and remedy', () => {
    process.stdout.write(`${JSON.stringify(Object.fromEntries(stage.seen))}\n`);
    const expected = [...STEP_NAMES, ...OUTCOMES, ...REMEDIES.map((remedy) => `remedy ${remedy}`)];
    expect(expected.filter((event) => !stage.seen.has(event))).toEqual([]);
  });
