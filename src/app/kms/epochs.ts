import { messageChain } from '../../lib/errors/base.js';
import type { AppAuthorizer } from '../../kms/app-authorizer.js';
import { EpochGuard } from '../../kms/epochs/epoch-guard.js';
import type { RollbackRecord } from '../../kms/epochs/epoch-rollback.js';
import { LiveKeyring } from '../../kms/epochs/live-keyring.js';
import { NextActivation } from '../../kms/epochs/next-activation.js';
import { RootRotation } from '../../kms/epochs/root-rotation.js';
import type { ServedEpochs } from '../../kms/epochs/served-epochs.js';
import { loadRoots, type ServedRoots, serveRoots } from '../../kms/epochs/served-roots.js';
import type { StoredKeySet } from '../../kms/key-store.js';
import { type Keyring, onlyCurrentKeys } from '../../kms/keyring.js';
import type { Problem } from '../../kms/readiness/readiness.js';
import { SILENT } from '../../lib/log/log.js';
import { auditDirectory } from '../../kms/audit/directory.js';
import { epochLogs, NO_EPOCH_LOGS } from '../../kms/audit/epoch-log-files.js';
import { createKmsCall } from '../../client/kms-call.js';
import { awaitRootEpoch, type Waiting } from '../../kms/policy/await-root-epoch.js';
import { PeerEpochs } from '../../kms/policy/peer-epochs.js';
import { RootFollower } from '../../kms/policy/root-follower.js';
import { servedBefore } from '../../kms/store/served-before.js';
import { EpochAudits } from './epoch-audits.js';
import type { KmsServices } from './services.js';

/** Milliseconds between two looks at the peers and at the room for a pending root. */
const ROUND_MS = 60_000;
/** Milliseconds between two looks at the app epochs of a policy file. */
const FILE_MS = 1_000;

/** The parts of a serving KMS that deal with epochs. */
export interface KmsEpochs {
  /** The roots to start with. */
  readonly first: ServedRoots;
  readonly live: LiveKeyring;
  readonly served: ServedEpochs;
  readonly rotation: RootRotation;
  readonly follower: RootFollower;
  readonly audits: EpochAudits;
  /** The same policy for calls under `keyring`: it allows only that root, and no epoch that has gone back. */
  guarded(authorizer: AppAuthorizer, keyring: Keyring): AppAuthorizer;
  /** Begins to watch the policy and the peers. */
  start(): void;
}

export interface EpochHooks {
  /** Makes the listeners answer with changed roots. */
  readonly serve: (next: ServedRoots) => Promise<void>;
  /** Appends to the audit log of the current root. */
  readonly record: (rollback: RollbackRecord) => Promise<void>;
}

/** @throws as `prepareServingMode` */
export async function openEpochs(
  services: KmsServices,
  all: StoredKeySet,
  waiting: Waiting,
  hooks: EpochHooks,
): Promise<KmsEpochs> {
  const { config, policy, readiness, log } = services;
  const roots = loadRoots(all);
  const served = await servedBefore(config, roots, (text) => log.warn({}, text));
  const first = await serveRoots(all, await awaitRootEpoch({ ...services, served }, roots, waiting), 'start', services);
  await served.rememberRoot(first.keyring).catch((error: unknown) => log.error({}, messageChain(error)));
  if (served.store.path === null && roots.length > 1)
    log.warn(
      {},
      'the epochs that are served cannot be recorded, and a restart forgets them: name a disk in core.audit.directory',
    );

  const serve = async (changed: ServedRoots): Promise<void> => {
    await hooks.serve(changed);
    // Waits for the end of this change.
    setImmediate(() => void next.prepare());
  };
  const live = new LiveKeyring(all, first, { ...services, served }, serve);
  const directory = await auditDirectory(config, SILENT);
  const logs = directory === null ? NO_EPOCH_LOGS : epochLogs(directory, config.audit.segmentBytes);
  const next = new NextActivation(live, logs, served.store);
  const peers = peerEpochs(services, live, () => guard.appIds, served);
  const guard: EpochGuard = new EpochGuard(served, policy.authorizer, log, {
    isChain: config.authApi.type === 'chain',
    witnesses: config.authApi.type === 'webhook' && config.audit.peers.length > 0 ? peers : undefined,
  });
  const rotation = new RootRotation(live, { ...services, served, guard, next, peers, record: hooks.record });
  const polled = { authorizer: policy.forAnybody ?? policy.authorizer };
  const follower = new RootFollower(live, rotation, { ...services, served, policy: polled });
  const audits = new EpochAudits(services, directory);
  await guard.recordListed(first.keyring);
  const timers: NodeJS.Timeout[] = [];
  services.closeToo(async () => {
    timers.forEach(clearInterval);
    peers.close();
    await follower.close();
    await served.settled();
    await audits.close();
  });
  return {
    first,
    live,
    served,
    rotation,
    follower,
    audits,
    guarded: (authorizer, keyring) => guard.around(onlyCurrentKeys(authorizer, keyring, follower.observe), keyring),
    start() {
      follower.start();
      readiness.set(
        'epochs',
        () =>
          warning(
            'a new epoch cannot be recorded, so its keys are refused',
            served.problem === null ? [] : [served.problem],
          ) ??
          warning('the policy went back to a retired epoch of an application', rotation.appSetbacks()) ??
          warning('replicas disagree about epochs', peers.problems) ??
          warning('the next root cannot be activated safely', next.problems),
      );
      const look = (): void => void Promise.all([peers.look(), next.prepare(), guard.refresh()]);
      timers.push(setInterval(look, ROUND_MS).unref());
      if (config.authApi.type === 'file')
        timers.push(setInterval(() => void guard.recordListed(live.keyring), FILE_MS).unref());
      look();
    },
  };
}

function warning(reason: string, details: readonly string[]): Problem | null {
  const [first] = details;
  if (first === undefined) return null;
  return {
    status: 'warning',
    reason,
    detail: details.length > 1 ? `${first}. \`dstack kms epochs\` lists more` : first,
  };
}

function peerEpochs(
  services: KmsServices,
  live: LiveKeyring,
  appIds: () => Iterable<string>,
  served: ServedEpochs,
): PeerEpochs {
  const { config, policy, evidence, verifier, rules, random, clock, log } = services;
  const session = { trust: { rootPem: null, check: async () => null }, client: null, bind: false };
  // All replicas read the same chain, and each question would cost its providers.
  const hasOwnCopy = config.authApi.type === 'file' || config.authApi.type === 'webhook';
  return new PeerEpochs({
    peers: config.audit.peers,
    ask: (url, method, body, signal) =>
      createKmsCall({ url, evidence, verifier, appraisal: rules.appraisal, random })(method, body, session, signal),
    keyring: () => live.keyring,
    appIds: () => (hasOwnCopy ? appIds() : []),
    appEpoch: async (appId) =>
      Math.max(await policy.authorizer.appEpoch(appId, 'peers'), served.appEpochs.get(appId) ?? 0),
    clock,
    log,
  });
}
