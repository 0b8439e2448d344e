import type { Epochs } from '../../kms/rotation/epochs.ts';
import type { PeerLogs } from '../../kms/audit/peer-logs.ts';
import { FleetView, type FleetViewOptions } from '../../kms/status/fleet-view.ts';
import { readBackupReceipts, writeBackupReceipts } from '../../kms/store/backup-receipts-file.ts';
import type { KmsServices } from './services.ts';

/** Milliseconds between two looks at the peers. */
const ROUND_MS = 60_000;

/** Connects the comparison of replicas to the disk and readiness. */
export async function openFleetView(
  services: KmsServices,
  { live, follower, exchange }: Epochs,
  record: FleetViewOptions['record'],
): Promise<FleetView> {
  const { config, settings, needRestart, readiness, rotationTiming, log } = services;
  const stopped = new AbortController();
  const view = new FleetView({
    settings,
    needRestart,
    record,
    log,
    policy: config.backup,
    peers: exchange.peers,
    keyring: () => live.keyring,
    seenRevision: services.policy.seenRevision,
    registry: () => follower.registry,
    now: () => rotationTiming.now(),
    saved: await readBackupReceipts(config),
    save: async (receipts) => (stopped.signal.aborted ? undefined : writeBackupReceipts(config, receipts)),
    // A chain has no digest, and its providers charge for each request.
    policyDigest: async () =>
      config.authApi.type === 'chain'
        ? ''
        : ((await services.policy.authorizer.info().catch(() => null))?.policyDigest ?? ''),
  });
  if (config.backup !== null) readiness.set('backup', () => view.backupWarning());
  services.closeToo(async () => stopped.abort());
  return view;
}

/**
 * Begins the exchanges with the peers, and the rounds in which one GetMeta of each serves all three comparisons. The
 * port must be open, so that of two replicas that start together, one reaches the other.
 */
export function watchPeers(
  { readiness, rotationTiming, closeToo }: KmsServices,
  { exchange, comparison }: Epochs,
  view: FleetView,
  logs: () => PeerLogs,
): void {
  const stopped = new AbortController();
  closeToo(async () => stopped.abort());
  const first = exchange.start();
  if (exchange.peers.length > 0) readiness.set('replicas', () => first.then(() => view.peers.problem()));
  const round = (): void => {
    rotationTiming.sleep(ROUND_MS, stopped.signal).then(round, () => undefined);
    void Promise.all([view.look(), comparison.round(), logs().look()]);
    // A load balancer may then choose another replica. A peer that takes no new connection keeps the old one.
    for (const peer of exchange.peers) peer.describe().then(peer.link.hangUp, () => undefined);
  };
  round();
}
