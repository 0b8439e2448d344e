import type { ServiceImpl } from '@connectrpc/connect';
import type { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { callOf, evidenceOf } from '../../http/call.ts';
import { peerText } from '../../http/caller/caller.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import { writeSentRecord } from '../epochs/served-record.ts';
import { type KmsKeyDependencies, releaseKmsKeys } from '../release/release-kms-keys.ts';
import type { SessionBindings } from '../admission/session-binding.ts';
import { strangerOptions } from '../../http/evidence-options.ts';
import type { FleetView } from '../status/fleet-view.ts';

export interface HandoverDependencies {
  readonly release: KmsKeyDependencies;
  readonly fleet: Pick<FleetView, 'settingsDigest' | 'backupReceipt'>;
  readonly sessions: SessionBindings;
  readonly served: Pick<ServedEpochs, 'hashesAfterRollback' | 'record'>;
}

/** The methods that the services KMS and Admin share: the root keys, and the session binding that protects them. */
export function handoverMethods(
  listener: 'rpc' | 'admin',
  current: () => HandoverDependencies,
): Pick<ServiceImpl<typeof KMS>, 'getKmsKey' | 'getSessionEvidence' | 'getSessionChallenge' | 'bindSession'> {
  return {
    async getKmsKey({ vmConfig, launchTicket, rootEpochHash, knowsLeakMark }, context) {
      const [verified, { caller, session }] = [evidenceOf(context), callOf(context)];
      const { release, sessions, served, fleet } = current();
      // Throws for an unbound session where binding is required.
      const sessionBound = sessions.boundMachine(session) !== null;
      const { tempCaKey, roots } = await releaseKmsKeys(
        {
          vmConfig,
          launchTicket,
          rootEpochHash: hex(rootEpochHash),
          knowsLeakMark,
          verified,
          listener,
          sessionBound,
          peer: peerText(caller.peer),
        },
        release,
      );
      const servedRootHashes = served.hashesAfterRollback.map((hash) => Buffer.from(hash, 'hex'));
      const servedEpochs = knowsLeakMark ? writeSentRecord(served.record, release.keyring) : '';
      const settingsDigest = knowsLeakMark ? fleet.settingsDigest : new Uint8Array();
      return { tempCaKey, keys: [...roots], servedRootHashes, servedEpochs, settingsDigest };
    },

    getSessionEvidence: async ({ nonce }, context) => ({
      attestation: await current().sessions.evidence(callOf(context).session, nonce, strangerOptions(context)),
    }),

    getSessionChallenge: (_request, context) => ({ nonce: current().sessions.challenge(callOf(context).session) }),

    async bindSession({ attestation }, context) {
      const [verified, { caller, session }] = [evidenceOf(context), callOf(context)];
      return {
        seconds: await current().sessions.bind(session, verified, { attestation, sender: rateLimitKey(caller.peer) }),
      };
    },
  };
}
