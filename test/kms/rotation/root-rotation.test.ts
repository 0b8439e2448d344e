import { describe, expect, it, vi } from 'vitest';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import type { AppAuthorizer } from '../../../src/kms/authorization/app-authorizer.ts';
import { guardsOf } from '../../support/kms/guards.ts';
import type { RollbackRecord } from '../../../src/kms/rotation/confirm-rollback.ts';
import { NO_EPOCH_LOGS } from '../../../src/kms/audit/epoch-log-files.ts';
import { NextActivation } from '../../../src/kms/rotation/next-activation.ts';
import { RootRotation } from '../../../src/kms/rotation/root-rotation.ts';
import { storedRoot } from '../../../src/kms/keys/stored-roots.ts';
import type { KeySource } from '../../../src/kms/roots/key-source.ts';
import { rulesOf, tdx, verified } from '../../support/kms/callers.ts';
import {
  AS_SERVICE,
  asChain,
  asFile,
  hashOf,
  holding,
  lettersOf,
  registryOf,
  rootOf,
  rootsOf,
} from '../../support/kms/held-roots.ts';

/** Roots are written as in `holding`. */
interface Situation {
  readonly held: string;
  /** By default the held roots that are active. null for a policy without roots. */
  readonly registry?: string | null;
  /** The registry by the newest block of a chain. */
  readonly head?: string;
  readonly served?: string;
  readonly servedApps?: Record<string, number>;
  readonly setAside?: string;
  /** The roots that another replica hands over. */
  readonly source?: string;
  readonly logs?: Partial<typeof NO_EPOCH_LOGS>;
  readonly policy?: Partial<AppAuthorizer>;
  readonly config?: { enforceSelfAuthorization?: false; persist?: false };
}

const replica = await verified(tdx());
const away = () => Promise.reject(new PolicyError('BACKEND_UNAVAILABLE', 'away'));
const refusing = { authorizeKms: () => Promise.reject(new PolicyError('NOT_REGISTERED', 'not listed')) };

async function rotating(given: Situation) {
  const { held, registry = held.replace(/\|.*/, ''), head, setAside = '', source = '' } = given;
  const kms = await holding(held, given.served, given.servedApps);
  vi.spyOn(kms.store, 'rootsSetAside').mockResolvedValue(rootsOf(setAside).map(storedRoot));
  const epochs = registry === null ? undefined : registryOf(registry);
  const { rules } = rulesOf({});
  const authorizer: AppAuthorizer = {
    ...rules.authorizer,
    authorizeKms: async () => ({ gatewayAppId: '', ...(epochs && { epochs }) }),
    ...(epochs && { currentRoot: async () => epochs }),
    ...(head === undefined ? AS_SERVICE : asChain(async () => registryOf(head))),
    ...given.policy,
  };
  const keySource: KeySource = {
    publicRoot: away,
    async rootKeys({ admit }) {
      await admit(replica);
      const roots = rootsOf(source).map((root) => ({ caKey: p256KeyToPem(root.rootCaKey), k256Key: root.k256.scalar }));
      return { tempCaKey: p256KeyToPem(rootOf('A').tmpCaKey), roots, tempCaCert: null, rootCaCert: null };
    },
  };
  const nothing = async () => undefined;
  const audit = { records: [] as RollbackRecord[], isFull: false };
  const rotation = new RootRotation(kms.live, {
    ...kms,
    ...guardsOf(kms.served, authorizer, () => kms.live.keyring),
    next: new NextActivation(kms.live, NO_EPOCH_LOGS, kms.disk),
    logs: { ...NO_EPOCH_LOGS, ...given.logs },
    exchange: { peers: [], unlisted: [], recordLeads: async () => undefined },
    peers: {
      look: nothing,
      problemsOf: () => [],
      findings: [],
      uncompared: [],
      nextEpochInUse: null,
      unprepared: () => [],
    },
    config: { enforceSelfAuthorization: true, persist: true, ...given.config },
    rules: { ...rules, authorizer },
    verifier: { verify: async () => replica },
    keySource,
    record: async (record) => (audit.isFull ? Promise.reject(new Error('no record')) : void audit.records.push(record)),
  });
  return { ...kms, rotation, audit };
}

type Row = [situation: Situation, after: string, refusal?: string];

/** Each row gives the roots that are held after the command, and the reason if it is refused. */
function table(name: string, command: (rotation: RootRotation) => Promise<unknown>, rows: Row[]): void {
  it.each(rows)(`${name} with %j leaves %s (%#)`, async (situation, after, refusal = undefined) => {
    const { rotation, holds } = await rotating(situation);
    await (refusal === undefined ? command(rotation) : expect(command(rotation)).rejects.toThrow(refusal));
    expect(holds()).toBe(after);
  });
}

table('creating a root', (rotation) => rotation.create(false), [
  [{ held: 'AB', served: 'AB' }, 'AB|?'],
  [{ held: 'AB', served: 'AB', registry: 'AB|C' }, 'AB', '[NEXT_ROOT_REGISTERED root_epoch='],
  [{ held: 'A|B' }, 'A|B'],
  [{ held: 'A|B', registry: 'AB' }, 'AB|?'],
  [{ held: 'A', head: 'A' }, 'A|?'],
  [{ held: 'A', head: 'A|B' }, 'A', 'has not confirmed that yet'],
  [{ held: 'A', head: 'A|B', setAside: 'B' }, 'A|B'],
  [{ held: 'A', registry: 'A|B' }, 'A', '[NEXT_ROOT_REGISTERED root_epoch='],
  [{ held: 'A', registry: 'X' }, 'A', 'not the registered ones'],
  [{ held: 'A', registry: null }, 'A', '[FIRST_ROOT_NOT_REGISTERED]'],
  [{ held: 'A|B', served: 'AB' }, 'A|B', 'went back'],
  [{ held: 'A', config: { persist: false } }, 'A', 'core.persist is false'],
  [{ held: 'A', policy: refusing }, 'A', 'not listed'],
  [{ held: 'A', policy: refusing, config: { enforceSelfAuthorization: false } }, 'A|?'],
  [{ held: 'A', registry: null, config: { enforceSelfAuthorization: false } }, 'A', '[FIRST_ROOT_NOT_REGISTERED]'],
]);

table('replacing a root', (rotation) => rotation.create(true), [
  [{ held: 'A|B' }, 'A|?'],
  [{ held: 'A|B', registry: 'A|B' }, 'A|B', 'is registered already'],
  // While the two blocks name different roots, the confirmed one stays.
  [{ held: 'A|B', registry: 'A|B', head: 'A|X', setAside: 'X' }, 'A|B', 'is registered already'],
]);

table('discarding a root', (rotation) => rotation.discard(), [
  [{ held: 'AB|C' }, 'AB'],
  [{ held: 'AB' }, 'AB', 'no root is pending'],
  [{ held: 'A|B', registry: 'A|B' }, 'A|B', '[ROOT_STILL_REGISTERED root_epoch=1]'],
  [{ held: 'A|B', head: 'A|B' }, 'A|B', '[ROOT_STILL_REGISTERED root_epoch=1]'],
]);

table('fetching roots', (rotation) => rotation.fetch({ sourceUrl: 'https://localhost' }), [
  [{ held: 'A', registry: 'AB|C', source: 'ABC' }, 'AB|C'],
  [{ held: 'A|X', registry: 'A|B', source: 'AB' }, 'A|B'],
  [{ held: 'A', registry: null, source: 'A' }, 'A'],
  [{ held: 'A', registry: 'AB|C', source: 'AB' }, 'AB', 'does not hold root epoch 2 either'],
  [{ held: 'A', registry: 'XB', source: 'XB' }, 'A', 'the source has keys of root'],
]);

it.each([
  [{ sourceUrl: 'http://localhost' }, 'https'],
  [{ sourceUrl: 'https://localhost', token: 'two\nlines' }, 'token'],
])('fetches nothing from %j', async (source, reason) => {
  const { rotation } = await rotating({ held: 'A', registry: 'AB', source: 'AB' });
  await expect(rotation.fetch(source)).rejects.toThrow(reason);
});

describe('a rollback', () => {
  table('to root epoch 1', (rotation) => rotation.rollBack(null, 1, 'admin'), [
    [{ held: 'ABC', served: 'ABC', registry: 'AB' }, 'AB|C'],
    [{ held: 'ABC', registry: 'AB' }, 'AB|C'],
    [{ held: 'AB|C', served: 'ABC' }, 'AB|C'],
    [{ held: 'AB', served: 'AB' }, 'AB', 'is not earlier'],
    [{ held: 'ABC', served: 'ABC' }, 'ABC', '[ROOT_EPOCH_NOT_NAMED]'],
    [{ held: 'ABC', served: 'ABC', registry: null }, 'ABC', '[ROOT_EPOCH_NOT_NAMED]'],
    [{ held: 'ABC', served: 'ABC', registry: 'AX' }, 'ABC', 'not the registered ones'],
  ]);

  it.each([null, 'app'])('of %s needs its audit record, and then the disk', async (appId) => {
    const situation = { held: 'AB', served: 'AB', servedApps: { app: 1 }, registry: 'A' };
    const { rotation, served, audit, disk } = await rotating(situation);
    const lowest = () => (appId === null ? served.rootEpoch : (served.appEpochs.get(appId) ?? 0));
    audit.isFull = true;
    await expect(rotation.rollBack(appId, 0, 'admin')).rejects.toThrow('no record');
    [audit.isFull, disk.isFull] = [false, true];
    await expect(rotation.rollBack(appId, 0, 'admin')).rejects.toThrow('failed to store the rollback');
    expect([lowest(), rotation.servedLater()]).toEqual([1, []]);
    disk.isFull = false;
    await rotation.rollBack(appId, 0, 'admin');
    expect(lowest()).toBe(0);
    expect(audit.records.at(-1)).toEqual({ event: 'rollback', peer: 'admin', from: 1, to: 0, ...(appId && { appId }) });
    await expect(rotation.rollBack(appId, 0, 'admin')).rejects.toThrow(/not earlier|no later app epoch/);
  });

  it('leaves the later roots known, as far as they were served', async () => {
    const { rotation } = await rotating({ held: 'AB|CD', served: 'AB|C' });
    expect(rotation.servedLater()).toEqual([rootOf('C').k256.publicKey]);
  });
});

const currentOnly = async () => ({ rootEpoch: 1, rootEpochHash: hashOf('AB') });
const noExports: AppAuthorizer['authorizeKms'] = async (_info, operation) =>
  operation === 'kms_export_keys' ? refusing.authorizeKms() : { gatewayAppId: '', epochs: registryOf('A') };
const notInEpoch1: AppAuthorizer['authorizeKms'] = async (_info, _operation, wanted) =>
  wanted?.rootEpoch === 1 ? refusing.authorizeKms() : { gatewayAppId: '', epochs: registryOf('A|B') };

it.each<[situation: Situation, after: string, ...problems: string[]]>([
  [{ held: 'A|B', registry: 'AB' }, 'AB'],
  [{ held: 'A|X', registry: 'AB', setAside: 'B' }, 'AB'],
  [{ held: 'A|X', registry: 'A|B', head: 'A', setAside: 'B' }, 'A|B'],
  [{ held: 'A|X', registry: 'A|B', setAside: 'Y' }, 'A|X', 'lacks the registered root of epoch 1'],
  [{ held: 'A|B', served: 'A|B', registry: 'A|X', setAside: 'X' }, 'A|B', 'second key'],
  [{ held: 'A|X', served: 'A|B', registry: 'AX' }, 'A|X', 'second key', 'failed to activate root epoch 1'],
  [{ held: 'A', head: 'A|B' }, 'A', 'is being registered'],
  [{ held: 'A|B', served: 'A|BC' }, 'A|B'],
  [{ held: 'A|X', served: 'A|B' }, 'A|X', 'second key'],
  [
    { held: 'A|X', setAside: 'B', policy: { currentRoot: currentOnly }, config: { enforceSelfAuthorization: false } },
    'AB',
  ],
  [{ held: 'A', policy: { authorizeKms: noExports } }, 'A'],
  [{ held: 'AB', served: 'AB', policy: refusing }, 'AB', 'does not allow this KMS'],
  [{ held: 'A', policy: asChain(away) }, 'A', 'failed to read the newest block of the chain'],
  [{ held: 'A|B', policy: { authorizeKms: notInEpoch1 } }, 'A|B', 'is not allowed in root epoch 1'],
])('the report with %j leaves %s (%#)', async (situation, after, ...problems) => {
  const { rotation, holds } = await rotating(situation);
  expect((await rotation.report()).problems).toEqual(problems.map((problem) => expect.stringContaining(problem)));
  expect(holds()).toBe(after);
});

it.each<[Situation, string | null, number]>([
  [{ held: 'A' }, null, 0],
  [{ held: 'A|B' }, null, 1],
  [{ held: 'A', servedApps: { app: 1 } }, null, 1],
  [{ held: 'A|B' }, 'served-epochs.json', 0],
])('with %j and the record in %s, it warns %i times that it will forget', async (situation, path, warnings) => {
  const { rotation, disk } = await rotating(situation);
  disk.path = path;
  expect((await rotation.report()).notes).toHaveLength(warnings);
});

it('the report records the epochs of a policy file, and says so for as long as that fails', async () => {
  const { rotation, disk } = await rotating({ held: 'A', policy: asFile(new Map([['app', 1]])) });
  disk.isFull = true;
  expect((await rotation.report()).problems).toEqual(['a new epoch cannot be recorded: the disk is full']);
  disk.isFull = false;
  expect((await rotation.report()).problems).toEqual([]);
});

describe('a reload', () => {
  const file = asFile(new Map([['app', 0]]));

  it.each<[situation: Situation, ...rollbacks: string[]]>([
    [{ held: 'AB', served: 'AB', registry: 'A', policy: file }, 'went back from root epoch 1 to 0'],
    [{ held: 'AB', served: 'AB', registry: null, policy: file }, 'registers no roots'],
    [{ held: 'A', servedApps: { app: 1 }, policy: file }, 'went back from app epoch 1 to 0'],
    [{ held: 'AB', served: 'AB', registry: 'AB|C', policy: file }],
    [{ held: 'AB', served: 'AB', policy: { ...file, currentRoot: away } }],
    [{ held: 'AB', served: 'AB', registry: 'A' }],
  ])('with %j reports where a policy file went back (%#)', async (situation, ...rollbacks) => {
    const { rotation } = await rotating(situation);
    expect(await rotation.fileRollbacks()).toEqual(rollbacks.map((rollback) => expect.stringContaining(rollback)));
  });

  it.each([
    [100, 100, 'for app99,'],
    [102, 101, 'of 2 more applications'],
  ])('says of %i applications in %i sentences that they went back', async (count, sentences, last) => {
    const ids = Array.from({ length: count }, (_, at) => `app${at}`);
    const servedApps = Object.fromEntries(ids.map((id) => [id, 1]));
    const policy = asFile(new Map(ids.map((id) => [id, 0])));
    const rollbacks = await (await rotating({ held: 'A', servedApps, policy })).rotation.fileRollbacks();
    expect([rollbacks.length, rollbacks.at(-1)]).toEqual([sentences, expect.stringContaining(last)]);
  });
});

describe('a backup', () => {
  table('of the roots', (rotation) => rotation.rootsToBackUp(), [
    [{ held: 'A|X', registry: 'A|B' }, 'A|X', 'lacks the registered root'],
    [{ held: 'A|X', head: 'A|B' }, 'A|X', 'is being registered'],
    [{ held: 'AB', served: 'AB', registry: 'A' }, 'AB', 'went back'],
  ]);

  it.each<[situation: Situation, roots: string, unregistered: number[]]>([
    [{ held: 'A', registry: null }, 'A', []],
    [{ held: 'A|X', registry: 'A|B', setAside: 'B' }, 'AB', []],
    [{ held: 'A|X', registry: null, head: 'A|B', setAside: 'B' }, 'AB', []],
    [{ held: 'AB|C' }, 'ABC', [2]],
  ])('with %j has the roots %s, and marks the epochs %j', async (situation, roots, unregistered) => {
    const { keyring, problems } = await (await rotating(situation)).rotation.rootsToBackUp();
    expect(lettersOf(keyring.epochs)).toBe(roots);
    expect(problems).toEqual(unregistered.map((epoch) => expect.stringContaining(`epoch ${epoch} is not registered`)));
  });
});

it('reports a barred version that got keys after the mark, and a mark that is not on the disk', async () => {
  const versions = Object.entries({ early: 0, late: 1, honest: 1 }).map(([name, epoch]) => ({
    name,
    firstEpoch: epoch,
    lastEpoch: epoch,
  }));
  const { rotation, served, live, disk } = await rotating({
    held: 'A',
    logs: { versionsBeforeMark: async () => versions },
  });
  disk.isFull = true;
  const record = { appEpoch: 1, leak: { appEpoch: 0, versions: ['early', 'late'] } };
  await expect(served.rememberApps(live.keyring, [['app', record]])).rejects.toThrow('cannot be recorded');
  const { problems } = await rotation.checkAppEpoch('app');
  expect(problems.filter((text) => /blocked|recorded/.test(text))).toEqual([
    expect.stringContaining('cannot be recorded'),
    expect.stringMatching(/^version late.*with app epoch 2$/),
    expect.stringContaining('has no whole audit log'),
  ]);
});
