import { Admin } from '../../gen/dstack/kms/v1/admin_pb.js';
import { peerText } from '../caller/caller.js';
import { healthRoute } from '../http/health-route.js';
import { type ClearableImages, clearImageCache } from '../kms/clear-image-cache.js';
import type { Handover } from '../kms/handover.js';
import type { RefusalList } from '../kms/refusals/refusal-list.js';
import type { ReadinessReport } from '../kms/readiness/readiness.js';
import { refusalsResponse } from './refusals-response.js';
import { anonymous, rpcs, type Served } from './rpcs.js';

/** What has changed in the files that can be read again. */
export interface ReloadReport {
  readonly changes: readonly string[];
  readonly needRestart: readonly string[];
  readonly problems: readonly string[];
}

export interface KmsStatus extends ReadinessReport {
  readonly life: string;
  readonly version: string;
  /** secp256k1 root public key; null while there are no root keys. */
  readonly rootPublicKey: Uint8Array | null;
}

export interface AdminDependencies {
  readonly status: () => Promise<KmsStatus>;
  readonly reload: () => ReloadReport;
  /** Takes the KMS out of service, or puts it back. */
  readonly setInService: (inService: boolean) => void;
  readonly handover: Handover;
  /** Resolves to the text of the backup file. */
  readonly createBackup: (peer: string) => Promise<string>;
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
  createBackup,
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

      createBackup: anonymous(async (_, { caller }) => ({ backup: await createBackup(peerText(caller.peer)) }), {
        postOnly: true,
      }),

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
