import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { PROBE } from '../../support/model/fleet.ts';
import { type Arguments, play, type Step, type StepName } from '../../support/model/steps.ts';
import { type Cast, World } from '../../support/model/world.ts';

// Steps of operators, accidents and thefts in any order, on real replicas (docs/design/testing.md). MODEL_RUNS and
// MODEL_SEED make a longer or another run. A failure prints a cast and steps that `kms-model-rules.test.ts` can take.

const RUNS = Number(process.env['MODEL_RUNS'] ?? 8);
const IS_LONG = process.env['MODEL_RUNS'] !== undefined;
const SEED = Number(process.env['MODEL_SEED'] ?? 2);
const [HOUR, DAY] = [3600, 86_400];

type Steps = fc.Arbitrary<Step[]>;
type Arbitraries<A> = { [K in keyof A]: fc.Arbitrary<A[K]> };

const step = <N extends StepName>(name: N, ...values: Arbitraries<Arguments<N>> & unknown[]): Steps =>
  fc.tuple(...(values as fc.Arbitrary<unknown>[])).map((given) => [[name, ...given] as unknown as Step]);
const inTurn = (...parts: Steps[]): Steps => fc.tuple(...parts).map((steps) => steps.flat());
const upTo = (maxLength: number, part: Steps): Steps =>
  fc.array(part, { maxLength, size: 'max' }).map((steps) => steps.flat());
const mostly = <T>(usual: fc.Arbitrary<T>, rare: fc.Arbitrary<T>): fc.Arbitrary<T> =>
  fc.oneof({ arbitrary: usual, weight: 3 }, { arbitrary: rare, weight: 1 });

const replica = fc.nat(5);
const reader = mostly<number | null>(fc.constant(null), replica);
const app = mostly<string>(fc.constant('app'), fc.constant('gateway'));
const versionsBack = fc.integer({ min: 1, max: 4 });

const rotate = step('rotate', replica, fc.boolean(), reader);
const rollBack = step('rollBackPolicy', versionsBack, reader);
const ofReplicas = fc.oneof(
  rotate,
  rotate,
  rollBack,
  rollBack,
  step('create', replica, fc.constantFrom('plain', 'replace', 'leaked')),
  step('discard', replica),
  step('register', replica, reader),
  step('activate', reader),
  step('rotateApp', fc.constant(PROBE), reader),
  step('confirmRollback', replica),
  step('fetch', replica, replica),
  step('join', replica, mostly(fc.constant(0), versionsBack)),
  step('backUp', replica),
  step('restore', replica, fc.oneof(fc.constantFrom(null, 0), fc.constant(null), versionsBack)),
  step('kill', replica, fc.constantFrom('GetStatus', 'CreateRootEpoch', 'DiscardRootEpoch'), fc.nat(60), fc.boolean()),
  step('restart', replica),
  step('setClock', fc.constantFrom(0, 0, 0, 6 * HOUR, -6 * HOUR, 20 * DAY, 730 * DAY, -730 * DAY)),
);

const stayOf = (name: string | null): Steps => step('stay', fc.constant(name));
const stay = mostly(
  stayOf(null),
  inTurn(stayOf('kms'), stayOf(PROBE), step('stay', fc.constantFrom('app', 'gateway'))),
);
const rotation = inTurn(step('prepare'), mostly(stay, inTurn()), step('activateIfAdvised'));
const planned = fc.oneof(
  rotation,
  stay,
  step('move', app),
  inTurn(step('move', app), step('settle')),
  inTurn(step('move', fc.constant('app')), step('move', fc.constant('gateway')), step('settle')),
  step('reboot', fc.constantFrom('app', 'gateway')),
  step('renew', fc.constant('app')),
  step('rotateApp', app, reader),
);

const [stealDirectory, stealKeys] = [step('stealDirectory', replica), step('stealKeys', app)];
const markLeaked = step('markLeaked', app, reader);
const deploy = step('deploy', app, fc.constantFrom('same disk', 'fresh disk'));
const ofLeaks = fc.oneof(
  fc.oneof(stealDirectory, stealKeys),
  inTurn(step('prepareAfterLeak'), step('activate', reader)),
  markLeaked,
  deploy,
  inTurn(deploy, step('revoke', app)),
  inTurn(deploy, step('hostPins', fc.constant('app'), fc.nat(1), fc.nat(1))),
  step('recover'),
  step('allowOldVersions', app),
);

const any = fc.oneof(ofReplicas, planned, ofLeaks);
const aftermath = upTo(4, fc.oneof(ofLeaks, any));
const casts: fc.Arbitrary<Cast> = fc.record(
  {
    gateway: fc.constantFrom('F1', 'F2', 'F3'),
    app: fc.constantFrom('F1', 'F2', 'F3', 'own', 'F1 without a pin', 'F2 without a pin', 'F3 without a pin'),
  },
  { noNullPrototype: true },
);

// Steps drawn evenly would seldom finish a procedure, so most sequences have one as their thread.
const sequences = fc.oneof(
  fc.tuple(fc.constant<Cast>({}), upTo(16, ofReplicas)),
  fc.tuple(casts, inTurn(upTo(1, any), rotation, upTo(5, mostly(planned, any)))),
  fc.tuple(
    casts,
    inTurn(
      upTo(2, any),
      stealDirectory,
      upTo(1, any),
      step('prepareAfterLeak'),
      upTo(1, fc.oneof(stay, any)),
      step('activate', reader),
      aftermath,
    ),
  ),
  fc.tuple(casts, inTurn(upTo(2, any), stealKeys, upTo(2, any), markLeaked, aftermath)),
);

it('every invariant holds after every step', { timeout: RUNS * 60_000 }, async () => {
  const seen = new Map<string, number>();
  const property = fc.property(sequences, async ([cast, steps]) => {
    const world = new World((event) => void seen.set(event, (seen.get(event) ?? 0) + 1));
    try {
      await world.start(cast);
      await play(world, ...steps);
    } finally {
      await world.fleet.stop();
    }
  });
  // Shrinking runs hundreds of sequences.
  await fc.assert(property, { seed: SEED, numRuns: RUNS, plugins: [fc.unbiased()], endOnFailure: !IS_LONG });
  if (IS_LONG) process.stdout.write(`${JSON.stringify(Object.fromEntries(seen))}\n`);
  // Refusing everything would hold the invariants too.
  expect([...seen.keys()]).toEqual(
    expect.arrayContaining([
      'key of a later root',
      'join',
      'backup',
      'restore',
      'advised activation',
      'thief gets KMS.GetAppKey',
    ]),
  );
});
