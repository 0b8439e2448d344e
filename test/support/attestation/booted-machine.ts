import { replayRuntimeEvents } from '../../../src/attestation/event-log/replay.ts';
import { asTdxEvent } from '../../../src/attestation/event-log/runtime-event.ts';
import type { TdxEvent } from '../../../src/attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import type { TdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { bootEvents } from '../../../src/simulator/boot-events.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentQuoter, DEFAULT_TD_ATTRIBUTES, DEFAULT_XFAM } from '../../../src/simulator/tdx/tdx-quote.ts';
import { SEED, type TestApp } from '../development-kms.ts';

export interface Boot {
  readonly app: TestApp;
  readonly registers: TdxRegisters;
  /** Events of the firmware that the log shows. */
  readonly eventLog?: readonly TdxEvent[];
  readonly vmConfig: object;
}

/** A TDX machine of the seed whose firmware has measured these registers. */
export function bootedMachine({ app, registers, eventLog = [], vmConfig }: Boot): EvidenceSource {
  const { appId, composeHash } = app;
  const instanceId = Buffer.alloc(20, 0x10);
  const runtimeEvents = bootEvents({ appId, composeHash, instanceId, keyProvider: null, storageFs: '' }, 1);
  const zeros = new Uint8Array(48);
  const domain = {
    mrTd: registers.mrtd,
    mrConfigId: zeros,
    mrOwner: zeros,
    mrOwnerConfig: zeros,
    rtmrs: [registers.rtmr0, registers.rtmr1, registers.rtmr2, replayRuntimeEvents(runtimeEvents, 'sha384')],
    tdAttributes: DEFAULT_TD_ATTRIBUTES,
    xfam: DEFAULT_XFAM,
  } as const;
  const quoter = createDevelopmentQuoter(SEED, createDevelopmentTdxPki(SEED));
  const logged = runtimeEvents.map((event) => asTdxEvent(event, { withPreimage: false }));
  return {
    variant: 'dstack-tdx',
    development: true,
    emitEvent: null,
    nsmDocument: null,
    attest: async (reportData) => ({
      wire: 'v0',
      platform: { kind: 'tdx', quote: quoter.quote(domain, reportData), eventLog: [...eventLog, ...logged] },
      stack: {
        kind: 'dstack',
        reportData: Uint8Array.from(reportData),
        runtimeEvents,
        config: JSON.stringify(vmConfig),
        reportDataPayload: null,
      },
    }),
  };
}
