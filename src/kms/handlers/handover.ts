import type { KMS } from '../../../gen/dstack/kms/v1/kms_pb.ts';
import { peerText } from '../../http/caller/caller.ts';
import { rateLimitKey } from '../../http/caller/peer-key.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import { writeSentRecord } from '../epochs/served-record.ts';
import { type KmsKeyDependencies, releaseKmsKeys } from '../release/release-kms-keys.ts';
import type { SessionBindings } from '../admission/session-binding.ts';
import { strangerOptions } from '../../http/evidence-options.ts';
import { anonymous, attested, type Rpcs } from '../../http/rpcs.ts';
import type { FleetView } from '../status/fleet-view.ts';

/** Bytes of a request that carries evidence: half a MiB of it at most, in hex, and a quarter for the rest. */
export const EVIDENCE_BODY = 1280 * 1024;
/** Bytes of a request with a `vm_config`, which may describe a whole image. Only attested callers send it. */
export const VM_CONFIG_BODY = 256 * 1024;

const NOT_ATTESTED = 'No attestation provided';

export interface HandoverDependencies {
  readonly release: KmsKeyDependencies;
  readonly fleet: Pick<FleetView, 'settingsDigest' | 'backupReceipt'>;
  readonly sessions: SessionBindings;
  readonly served: Pick<ServedEpochs, 'hashesAfterRollback' | 'record'>;
}

/** The rows that the services KMS and Admin share: the root keys, and the session binding that protects them. */
export function handoverRows(
  listener: 'rpc' | 'admin',
  current: () => HandoverDependencies,
): Pick<Rpcs<typeof KMS>, 'getKmsKey' | 'getSessionEvidence' | 'getSessionChallenge' | 'bindSession'> {
  return {
    getKmsKey: attested(
      NOT_ATTESTED,
      async ({ vmConfig, launchTicket, rootEpochHash, knowsLeakMark }, verified, { caller, session }) => {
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
      { maxBody: VM_CONFIG_BODY, releases: true },
    ),

    getSessionEvidence: anonymous(async ({ nonce }, call) => ({
      attestation: await current().sessions.evidence(call.session, nonce, strangerOptions(call)),
    })),

    getSessionChallenge: attested(NOT_ATTESTED, (_request, _verified, { session }) => ({
      nonce: current().sessions.challenge(session),
    })),

    bindSession: attested(
      NOT_ATTESTED,
      async ({ attestation }, verified, { session, caller }) => ({
        seconds: await current().sessions.bind(session, verified, { attestation, sender: rateLimitKey(caller.peer) }),
      }),
      { maxBody: EVIDENCE_BODY },
    ),
  };
}
