import type { AppAuthorizer } from '../../../src/kms/authorization/app-authorizer.ts';
import { NO_EPOCH_LOGS } from '../../../src/kms/audit/epoch-log-files.ts';
import { EpochGuard, type PeerRecords } from '../../../src/kms/epochs/epoch-guard.ts';
import type { ServedEpochs } from '../../../src/kms/epochs/served-epochs.ts';
import type { Keyring } from '../../../src/kms/keys/keyring.ts';
import { AppFollower } from '../../../src/kms/rotation/app-follower.ts';
import { SILENT } from '../../../src/lib/log/log.ts';

const NO_PEERS: PeerRecords = { recordOf: () => ({ appEpoch: 0 }), settled: async () => {} };

/** The guards of a KMS without an audit log. */
export function guardsOf(served: ServedEpochs, authorizer: AppAuthorizer, keyring: () => Keyring, peers = NO_PEERS) {
  const services = { served, authorizer, keyring, peers, logs: NO_EPOCH_LOGS, log: SILENT };
  const guard: EpochGuard = new EpochGuard({ ...services, onDecision: (...answer) => apps.noteAnswer(...answer) });
  const apps = new AppFollower({ ...services, guard, stopped: new AbortController().signal });
  return { served, guard, apps, async observe() {}, onDenial: (appId: string) => apps.noteDenial(appId) };
}
