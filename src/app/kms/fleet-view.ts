import { createKmsCall } from '../../client/kms-call.js';
import type { Epochs } from '../../kms/rotation/epochs.js';
import { FleetView, type FleetViewOptions } from '../../kms/replicas/fleet-view.js';
import { readBackupReceipts, writeBackupReceipts } from '../../kms/store/backup-receipts-file.js';
import type { KmsServices } from './services.js';

/** Milliseconds between two looks at the peers. */
const ROUND_MS = 60_000;
/** Milliseconds for one peer. A backup waits for them, and its command for ten seconds. */
const PATIENCE_MS = 4_000;
const ANY_SERVER = { trust: { rootPem: null, check: async () => null }, client: null, bind: false };

/** Connects the comparison of replicas to the disk, the network and readiness, and starts it. */
export async function openFleetView(
  services: KmsServices,
  { live, follower }: Pick<Epochs, 'live' | 'follower'>,
  record: FleetViewOptions['record'],
): Promise<FleetView> {
  const { config, settings, needRestart, evidence, verifier, random, readiness, rotationTiming, log } = services;
  const stopped = new AbortController();
  const view = new FleetView({
    settings,
    needRestart,
    record,
    log,
    policy: config.backup,
    peers: config.audit.peers,
    keyring: () => live.keyring,
    registry: () => follower.registry,
    now: () => rotationTiming.now(),
    saved: await readBackupReceipts(config),
    save: async (receipts) => (stopped.signal.aborted ? undefined : writeBackupReceipts(config, receipts)),
    // A chain has no digest, and its providers charge for each request.
    policyDigest: async () =>
      config.authApi.type === 'chain'
        ? ''
        : ((await services.policy.authorizer.info().catch(() => null))?.policyDigest ?? ''),
    getMeta: async (url) => {
      const call = createKmsCall({ url, evidence, verifier, appraisal: config.appraisal, random });
      return call('GetMeta', {}, ANY_SERVER, AbortSignal.any([stopped.signal, AbortSignal.timeout(PATIENCE_MS)]));
    },
  });
  if (config.audit.peers.length > 0) readiness.set('replicas', () => view.peers.problem());
  if (config.backup !== null) readiness.set('backup', () => view.backupWarning());
  const round = (): void => {
    rotationTiming.sleep(ROUND_MS, stopped.signal).then(round, () => undefined);
    void view.look();
  };
  services.closeToo(async () => stopped.abort());
  round();
  return view;
}
