import { replayRuntimeEvents } from '../../attestation/event-log/replay.ts';
import type { EvidenceSource } from '../../attestation/evidence/evidence-source.ts';
import { EVENT_PCR } from '../../attestation/nitro/tpm-pcrs.ts';
import { attestationOf } from '../../attester/device-source.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { createDevelopmentNsm } from './development-nsm.ts';
import { bootedNitroTpmPcrs } from './nitro-tpm-image.ts';
import { seededBytes } from '../seeded-keys.ts';
import { checkRequest, type DevelopmentTdxOptions, firstEvents, vmConfigOf } from '../tdx/tdx-platform.ts';

export type DevelopmentNitroTpmOptions = Pick<
  DevelopmentTdxOptions,
  'seed' | 'clock' | 'app' | 'eventVersion' | 'imageHash' | 'vmConfig'
>;

/** An EC2 instance with a NitroTPM. As at AWS, its documents are signed under the root that enclaves have too. */
export interface DevelopmentNitroTpm extends EvidenceSource {
  readonly emitEvent: NonNullable<EvidenceSource['emitEvent']>;
  /** Development root CA, DER. */
  readonly root: Uint8Array;
}

/** @throws TypeError for a seed or identity of the wrong length */
export function createDevelopmentNitroTpm(options: DevelopmentNitroTpmOptions): DevelopmentNitroTpm {
  const { seed, clock, eventVersion: version = 1 } = options;
  const pcrs = bootedNitroTpmPcrs();
  const moduleId = `i-${hex(seededBytes(seed, 'nsm-module-id', 17)).slice(0, 17)}-tpm0000000000000000`;
  const nsm = createDevelopmentNsm({ platform: 'aws-nitro-tpm', seed, clock, pcrs, moduleId });
  let events = firstEvents(options);
  return {
    variant: 'dstack-aws-nitro-tpm',
    development: true,
    root: nsm.root,
    nsmDocument: null,
    async attest(data, { signal } = {}) {
      const reportData = Uint8Array.from(data);
      checkRequest(reportData, signal);
      const runtimeEvents = events;
      pcrs.set(EVENT_PCR, replayRuntimeEvents(runtimeEvents, 'sha384'));
      const attestationDoc = await nsm.document({ userData: reportData, nonce: null, publicKey: null });
      return attestationOf({ kind: 'aws-nitro-tpm', attestationDoc }, reportData, runtimeEvents, vmConfigOf(options));
    },
    async emitEvent(event, payload, admit) {
      const extended = [...events, { event, payload: Uint8Array.from(payload), version }];
      admit?.(extended);
      events = extended;
    },
  };
}
