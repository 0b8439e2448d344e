import { type BootEventName, isBootEvent } from '../../attestation/event-log/boot-event-names.ts';
import { KEY_PROVIDERS } from '../../attestation/key-providers.ts';
import { appEpochPayload } from '../../attestation/evidence/app-epoch.ts';
import type { RuntimeEvent } from '../../attestation/evidence/attestation.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { MeasuredCompose } from './compose-file.ts';

/** An application on an OS image, as its machine measures it. */
export interface Launch {
  readonly compose: MeasuredCompose;
  /** 20 bytes. */
  readonly appId: Uint8Array;
  /** 32 bytes. */
  readonly osImageHash: Uint8Array;
  /** Root key of the KMS or measurement of the local provider; empty when unknown, and for other providers. */
  readonly keyProviderId: Uint8Array;
  /** `mr_aggregated` of the KMS that gives it its keys; null when unknown. */
  readonly mrKms: Uint8Array | null;
  readonly hasGpus: boolean;
  /** The app epoch of its keys; null unless they are from a KMS, and the image measures their epoch. */
  readonly appEpoch: number | null;
  /** True if the host has pinned that epoch. On SEV-SNP it always does. */
  readonly isEpochPinned: boolean;
}

export interface PredictedEvent extends RuntimeEvent {
  /** Why the payload cannot be predicted, and is empty here; null if it can. */
  readonly unknown: string | null;
}

export const RANDOM_INSTANCE =
  'mr_aggregated is another one for each instance; "no_instance_id": true in the compose file changes that';

type Payloads = readonly (Uint8Array | string)[] | { readonly unknown: string };

/**
 * The events with the values that this application gives them.
 * @throws CommandError USAGE for a name that is not known
 */
export function launchEvents(names: readonly string[], launch: Launch): readonly PredictedEvent[] {
  const payloads = payloadsOf(launch);
  const version = launch.compose.eventVersion;
  // A log names this event once for each script, and here one name stands for all of them.
  const once = names.filter((name, i) => name !== 'init-script-hash' || names[i - 1] !== name);
  return once.flatMap((event): readonly PredictedEvent[] => {
    const values = isBootEvent(event) ? payloads[event] : undefined;
    if (values === undefined)
      throw new CommandError('USAGE', `--events: ${event} is none of ${Object.keys(payloads).join(', ')}`);
    if ('unknown' in values) return [{ event, version, payload: new Uint8Array(), unknown: values.unknown }];
    return values.map((value) => ({ event, version, payload: Buffer.from(value), unknown: null }));
  });
}

function payloadsOf({
  compose,
  appId,
  osImageHash,
  keyProviderId,
  mrKms,
  appEpoch,
}: Launch): Readonly<Record<BootEventName, Payloads>> {
  const hasId = Object.values(KEY_PROVIDERS).some((one) => one.measured === compose.keyProvider && one.hasId);
  return {
    'system-preparing': [''],
    'app-id': [appId],
    'compose-hash': [compose.hash],
    'init-script-hash': compose.initScripts,
    'gpu-policy-hash': [compose.gpuPolicyHash],
    'gpu-attestation': {
      unknown: 'a TDX machine with GPUs measures their fresh evidence (gpu-attestation) at each start',
    },
    'instance-id': compose.hasInstanceId ? { unknown: RANDOM_INSTANCE } : [''],
    'boot-mr-done': [''],
    'mr-kms': mrKms === null ? { unknown: 'mr-kms is the mr_aggregated of the KMS: give it with --mr-kms' } : [mrKms],
    'os-image-hash': [osImageHash],
    'key-provider':
      hasId && keyProviderId.length === 0
        ? { unknown: 'running machines measure their key provider: give its id with --key-provider-id' }
        : [JSON.stringify({ name: compose.keyProvider, id: hasId ? hex(keyProviderId) : '' })],
    'app-epoch': [appEpochPayload(appEpoch ?? 0)],
    'storage-fs': [compose.storage],
    // "0" takes a kernel command line that turns encryption off. No value for a policy should allow that.
    'storage-encrypted': ['1'],
    'system-ready': [''],
  };
}
