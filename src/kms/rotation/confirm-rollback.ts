// Going back takes two parties: the policy's owner names the earlier epoch, and an administrator of each KMS confirms it.
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { Log } from '../../lib/log/log.ts';
import { type AppAuthorizer, appEpochsBy, type CurrentRoot, oldestRootOf } from '../authorization/app-authorizer.ts';
import { lastLeakedEpoch, NO_LEAK } from '../epochs/app-leak.ts';
import type { LiveKeyring } from '../epochs/live-keyring.ts';
import { furthest } from '../epochs/rollbacks.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import type { EpochExchange } from '../replicas/epoch-exchange.ts';
import type { Peer } from '../replicas/peer.ts';
import type { EpochLogs } from './next-activation.ts';

/** What the audit log says about a rollback. */
export interface RollbackRecord {
  readonly event: 'rollback';
  /** The address of the administrator. */
  readonly peer: string;
  /** Missing for the root epoch. */
  readonly appId?: string;
  readonly from: number;
  readonly to: number;
  /** Only the oldest root in use went back. */
  readonly stay?: true;
}

export interface RollbackServices {
  readonly live: LiveKeyring;
  readonly served: ServedEpochs;
  readonly exchange: Pick<EpochExchange, 'peers' | 'unlisted' | 'recordLeads'>;
  readonly authorizer: AppAuthorizer;
  /** Resolves when the record is in the audit log. If that fails, there is no rollback. */
  readonly record: (rollback: RollbackRecord) => Promise<void>;
  readonly logs: EpochLogs;
  readonly log: Log;
  /** True if the administrator also dismisses the leaks that only unreachable or restarted peers have shown. */
  readonly isFalseAlarm?: boolean;
}

/**
 * Confirms that the policy went back to root epoch `to`, or that it lets an application stay on that root again.
 * @param registry what the policy says of the roots now
 * @throws ServiceError
 */
export async function rollBackRoot(
  to: number,
  registry: CurrentRoot | undefined,
  adminAddress: string,
  services: RollbackServices,
): Promise<void> {
  const { live, served, record, log } = services;
  const from = Math.max(served.rootEpoch, live.keyring.currentEpoch);
  if (to >= from)
    throw invalidArgument(
      `root epoch ${to} is not earlier than ${from}, which this KMS serves, so there is nothing to confirm here`,
    );
  const isOnlyAStay = registry?.rootEpoch === from && !registry.isStayUnreadable && oldestRootOf(registry) === to;
  if (isOnlyAStay) return allowStay(to, adminAddress, services);
  if (registry?.rootEpoch !== to)
    throw invalidArgument(
      diagnosed(
        `the policy of this KMS names root epoch ${to} neither as the current one nor as the oldest that an application stays on`,
        'ROOT_EPOCH_NOT_NAMED',
      ),
    );
  if (live.keyring.hashAt(to) !== registry.rootEpochHash)
    throw invalidArgument(
      `the root keys up to epoch ${to} are not the registered ones: check that this is the right policy for this KMS`,
    );
  await record({ event: 'rollback', peer: adminAddress, from, to });
  await served.lowerRoot(to).catch(throwNotStored);
  await live.returnTo(to);
  log.warn({ from, to }, `an administrator went back from root epoch ${from} to ${to}`);
}

/** Confirms that applications may stay on root epoch `to` again. The current root does not change. */
async function allowStay(to: number, adminAddress: string, { served, record, log }: RollbackServices): Promise<void> {
  const from = served.oldestRootEpoch;
  if (to >= from) return;
  await record({ event: 'rollback', peer: adminAddress, from, to, stay: true });
  await served.lowerRoot(served.rootEpoch, to).catch(throwNotStored);
  log.warn({ from, to }, `an administrator let applications stay on root epoch ${to} again`);
}

/**
 * Confirms that the policy went back to app epoch `to`, or that it has dropped or shortened a leak record. This lowers
 * what this KMS has stored for the application, and drops what peers have shown if they can no longer lower it
 * themselves.
 * @param appId 20 bytes, lower-case hex
 * @returns a warning if a leak is forgotten
 * @throws ServiceError, and what the policy throws
 */
export async function rollBackApp(
  appId: string,
  to: number,
  adminAddress: string,
  services: RollbackServices,
): Promise<string[]> {
  const { live, served, exchange, authorizer, record, logs, log, isFalseAlarm = false } = services;
  // An unreachable, restarted or removed peer cannot lower what it has shown to this KMS, so this confirmation covers
  // its record too. On each other peer, the administrator must confirm the rollback separately.
  const coveredPeers = [...exchange.peers, ...exchange.unlisted].filter((one) => !one.canTakeBack(appId));
  const ofPeers = coveredPeers.flatMap(({ records }) => records.get(appId) ?? []);
  const { appEpoch: from, leak } = furthest([served.recordOf(appId), ...ofPeers]);
  if (to >= from && leak === undefined)
    throw invalidArgument(
      `this KMS has served no later app epoch than ${to} for ${appId}, so there is nothing to confirm here`,
    );

  const { appEpoch: named, leakedAppEpoch: leakedByPolicy = NO_LEAK } = await appEpochsBy(authorizer, appId, 'admin');
  if (named !== to)
    throw invalidArgument(
      diagnosed(`the policy names app epoch ${named} for ${appId}, not ${to}`, 'APP_EPOCH_NOT_NAMED'),
    );
  const leaked = lastLeakedEpoch(leak);
  const isKnownOnlyToPeers = leaked > Math.max(leakedByPolicy, lastLeakedEpoch(served.leaks.get(appId)));
  if (isKnownOnlyToPeers && !isFalseAlarm) throw invalidArgument(describeLeakOfPeer(appId, leaked));

  await record({ event: 'rollback', peer: adminAddress, appId, from, to });
  const unblocked = await versionsAfterLeak(logs, appId, leakedByPolicy);
  await served.rememberFirstRoot(live.keyring).catch(throwNotStored);
  await served.lowerApp(appId, to, leakedByPolicy, unblocked).catch(throwNotStored);

  // If a peer has shown a leak beyond the policy's, its record is dropped only for a declared false alarm.
  const mayForget = ({ records }: Peer): boolean =>
    isFalseAlarm || lastLeakedEpoch(records.get(appId)?.leak) <= leakedByPolicy;
  await Promise.all(coveredPeers.filter(mayForget).map((one) => one.forget(appId)));
  await exchange.recordLeads().catch(throwNotStored);
  const deed =
    to < from ? `went back from app epoch ${from} to ${to}` : `confirmed the policy's leak record, or its absence,`;
  log.warn({ appId, from, to }, `an administrator ${deed} for ${appId}`);
  return leaked > leakedByPolicy ? [describeForgottenLeak(appId, leaked)] : [];
}

/**
 * Returns the versions that got their first keys after app epoch `leaked`, and so never had leaked keys.
 * @param leaked the last leaked app epoch that the policy names, or `NO_LEAK`
 */
async function versionsAfterLeak(logs: EpochLogs, appId: string, leaked: number): Promise<string[]> {
  if (leaked === NO_LEAK) return [];
  const allVersions = await logs.versionsBeforeMark(appId, Infinity);
  return allVersions.filter(({ firstEpoch }) => firstEpoch > leaked).map(({ name }) => name);
}

function describeLeakOfPeer(appId: string, leaked: number): string {
  return diagnosed(
    `another replica has reported that the keys of ${appId} have leaked up to app epoch ${leaked}, so the rollback is not confirmed`,
    'LEAK_KNOWN_TO_PEER',
  );
}

function describeForgottenLeak(appId: string, leaked: number): string {
  return diagnosed(`Warning: this KMS has forgotten the leak of ${appId} up to app epoch ${leaked}`, 'LEAK_FORGOTTEN');
}

function throwNotStored(cause: unknown): never {
  throw new ServiceError('INTERNAL_ERROR', `this KMS failed to store the rollback: ${messageChain(cause)}`, { cause });
}
