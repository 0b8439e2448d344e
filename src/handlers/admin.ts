import { Admin } from '../../gen/dstack/kms/v1/admin_pb.js';
import { peerText } from '../caller/caller.js';
import { healthRoute } from '../http/health-route.js';
import { type ClearableImages, clearImageCache } from '../kms/clear-image-cache.js';
import type { Handover } from '../kms/handover.js';
import type { RefusalList } from '../kms/refusals/refusal-list.js';
import type { ReadinessReport } from '../kms/readiness/readiness.js';
import { refusalsResponse } from './refusals-response.js';
import { anonymous, rpcs, type Served } from './rpcs.js';
import type { RootRotation } from '../kms/epochs/root-rotation.js';
import { type HandoverDependencies, handoverRows } from './handover.js';
import { explainJoin, explainStore } from './onboard-errors.js';

/** What has changed in the files that can be read again. */
export interface ReloadReport {
  readonly changes: readonly string[];
  readonly needRestart: readonly string[];
  readonly problems: readonly string[];
}

export interface KmsStatus extends ReadinessReport {
  readonly life: string;
  readonly version: string;
  readonly weaknesses: { id: string; says: string; remedy: string; accepted: boolean }[];
  /** secp256k1 root public key; null while there are no root keys. */
  readonly rootPublicKey: Uint8Array | null;
}

/** What administrators use of a KMS in normal mode. */
export interface ServingKms {
  readonly rotation: RootRotation;
  /** Those of the root that is current now. */
  readonly decisions: () => HandoverDependencies;
  /** Resolves to the text of the backup file. */
  readonly createBackup: (peer: string) => Promise<string>;
}

export interface AdminDependencies {
  readonly status: () => Promise<KmsStatus>;
  readonly reload: () => ReloadReport;
  /** Takes the KMS out of service, or puts it back. */
  readonly setInService: (inService: boolean) => void;
  readonly handover: Handover;
  /** @throws ServiceError before there are keys */
  readonly serving: () => ServingKms;
  readonly refusals: RefusalList;
  /** null when no OS images are verified. */
  readonly images: ClearableImages | null;
}

/** Whoever gets to a row is an administrator: the listener has asked for the credential. */
export function adminService({
  status,
  reload,
  setInService,
  handover,
  refusals,
  images,
  serving,
}: AdminDependencies): Served {
  return rpcs(
    Admin,
    {
      clearImageCache: anonymous(
        async (request) => {
          await clearImageCache(request, images);
          return {};
        },
        { postOnly: true },
      ),

      getStatus: anonymous(async () => {
        const { checks, rootPublicKey, ...rest } = await status();
        return {
          ...rest,
          checks: [...checks],
          k256Pubkey: rootPublicKey ?? new Uint8Array(),
          handover: handover.mode,
          handoverSecondsLeft: Math.ceil(handover.secondsLeft),
        };
      }),

      reload: anonymous(
        () => {
          const { changes, needRestart, problems } = reload();
          return { changes: [...changes], needRestart: [...needRestart], problems: [...problems] };
        },
        { postOnly: true },
      ),

      drain: anonymous(
        ({ undo }) => {
          setInService(undo);
          return {};
        },
        { postOnly: true },
      ),

      createBackup: anonymous(
        async (_, { caller }) => ({ backup: await serving().createBackup(peerText(caller.peer)) }),
        {
          postOnly: true,
        },
      ),

      listRootEpochs: anonymous(() => serving().rotation.report()),

      createRootEpoch: anonymous(
        async ({ replace }) => {
          const { rotation } = serving();
          await rotation.create(replace).catch(explainStore);
          return rotation.report();
        },
        { postOnly: true },
      ),

      fetchRootEpochs: anonymous(
        async ({ sourceUrl, sourceToken: token, launchTicket }, { signal }) => {
          const { rotation } = serving();
          await rotation
            .fetch({ sourceUrl, token, launchTicket, signal })
            .catch((error: unknown) => explainJoin(error, 'Failed to fetch roots'));
          return rotation.report();
        },
        { postOnly: true },
      ),

      ...handoverRows('admin', () => serving().decisions()),

      listRefusals: anonymous(() => refusalsResponse(refusals.entries)),

      setHandoverWindow: anonymous(
        ({ seconds }) => {
          handover.setWindow(seconds);
          return {};
        },
        { postOnly: true },
      ),
    },
    [healthRoute()],
  );
}
