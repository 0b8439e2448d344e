import { messageChain } from '../../lib/errors/base.js';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.js';
import type { Log } from '../../lib/log/log.js';
import { type AppAuthorizer, appEpochsBy, type CurrentRoot, oldestRootOf } from '../app-authorizer.js';
import { NO_LEAK } from '../epochs/app-leak.js';
import type { LiveKeyring } from '../epochs/live-keyring.js';
import { furthest } from '../epochs/rollbacks.js';
import type { ServedEpochs } from '../epochs/served-epochs.js';
import type { EpochExchange } from '../replicas/epoch-exchange.js';
import type { EpochLogs } from './next-activation.js';

/** What the audit log says about a rollback. */
export interface RollbackRecord {
  readonly event: 'rollback';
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
  /** Resolves when the record is in the audit log: no record, no rollback. */
  readonly record: (rollback: RollbackRecord) => Promise<void>;
  readonly logs: EpochLogs;
  readonly log: Log;
  /** The administrator has also called off the leaks that silent peers have shown. */
  readonly isFalseAlarm?: boolean;
}

// Going back takes two: the owner of the policy names the earlier epoch, and an administrator of each KMS confirms it.
// Both functions throw ServiceError, and what the policy throws.

export async function rollBackRoot(
  to: number,
  registry: CurrentRoot | undefined,
  peer: string,
  services: RollbackServices,
): Promise<void> {
  const { live, served, record, log } = services;
  const from = Math.max(served.rootEpoch, live.keyring.currentEpoch);
  if (to >= from) throw invalidArgument(`root epoch ${to} is not earlier than ${from}, which this KMS serves`);
  if (registry?.rootEpoch === from && !registry.isStayUnreadable && oldestRootOf(registry) === to)
    return allowStay(to, peer, services);
  if (registry?.rootEpoch !== to)
    throw invalidArgument(`the policy does not name root epoch ${to} as the current one: change it first`);
  if (live.keyring.hashAt(to) !== registry.rootEpochHash)
    throw invalidArgument(`the root keys up to epoch ${to} are not the registered ones`);
  await record({ event: 'rollback', peer, from, to });
  await served.lowerRoot(to).catch(notStored);
  await live.returnTo(to);
  log.warn({ from, to }, `an administrator went back from root epoch ${from} to ${to}`);
}

/** The current root remains, and applications may stay on an earlier one again. */
async function allowStay(to: number, peer: string, { served, record, log }: RollbackServices): Promise<void> {
  const from = served.oldestRootEpoch;
  if (to >= from) return;
  await record({ event: 'rollback', peer, from, to, stay: true });
  await served.lowerRoot(served.rootEpoch, to).catch(notStored);
  log.warn({ from, to }, `an administrator let applications stay on root epoch ${to} again`);
}

/** @param appId 20 bytes, lower-case hex. @returns a warning if a leak is forgotten */
export async function rollBackApp(
  appId: string,
  to: number,
  peer: string,
  services: RollbackServices,
): Promise<string[]> {
  const { live, served, exchange, authorizer, record, logs, log } = services;
  // The other peers need a confirmation of their own.
  const silent = [...exchange.peers, ...exchange.unlisted].filter((one) => !one.canTakeBack(appId));
  const known = [served.recordOf(appId), ...silent.flatMap(({ records }) => records.get(appId) ?? [])];
  const { appEpoch: from, leak } = furthest(known);
  if (to >= from && leak === undefined)
    throw invalidArgument(`this KMS has served no later app epoch than ${to} for ${appId}`);
  const { appEpoch: named, leakedAppEpoch: marked = NO_LEAK } = await appEpochsBy(authorizer, appId, 'admin');
  if (named !== to)
    throw invalidArgument(`the policy names app epoch ${named} for ${appId}, not ${to}: change it first`);
  const leaked = leak?.appEpoch ?? NO_LEAK;
  if (leaked > Math.max(marked, served.leaks.get(appId)?.appEpoch ?? NO_LEAK) && !services.isFalseAlarm)
    throw invalidArgument(
      `another replica has shown a leak of ${appId} up to app epoch ${leaked}: add that mark to the policy. Only if those keys never leaked, repeat this command with --false-alarm`,
    );
  await record({ event: 'rollback', peer, appId, from, to });
  const versions = marked === NO_LEAK ? [] : await logs.versionsBeforeMark(appId, Infinity);
  const later = versions.filter(({ firstEpoch }) => firstEpoch > marked).map(({ name }) => name);
  await served.rememberFirstRoot(live.keyring).catch(notStored);
  await served.lowerApp(appId, to, marked, later).catch(notStored);
  const covered = silent.filter(({ records }) => (records.get(appId)?.leak?.appEpoch ?? NO_LEAK) <= marked);
  await Promise.all((services.isFalseAlarm ? silent : covered).map((one) => one.forget(appId)));
  await exchange.recordLeads().catch(notStored);
  log.warn({ appId, from, to }, `an administrator went back from app epoch ${from} to ${to} for ${appId}`);
  const warning = `Warning: this KMS has forgotten the leak of app epoch ${leaked} of ${appId}. Unless that was a false alarm, put its mark back into the policy now.`;
  return leaked > marked ? [warning] : [];
}

function notStored(cause: unknown): never {
  throw new ServiceError('INTERNAL_ERROR', `the rollback cannot be stored: ${messageChain(cause)}`, { cause });
}
