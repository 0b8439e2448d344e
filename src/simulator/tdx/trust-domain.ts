import { asTdxEvent } from '../../attestation/event-log/runtime-event.ts';
import type { RuntimeEvent, TdxEvent } from '../../attestation/evidence/attestation.ts';
import { sha384 } from '../../attestation/launch/sha384.ts';
import { developmentBoot } from './tdx-boot-log.ts';
import { DEFAULT_TD_ATTRIBUTES, DEFAULT_XFAM, type DevelopmentQuoter } from './tdx-quote.ts';

export interface TrustDomainOptions {
  /** OS image hash, 32 bytes; determines the boot measurements. */
  readonly imageHash: Uint8Array;
  /** VM configuration, JSON; with a measurement document in it, that determines them. */
  readonly vmConfig?: string | null;
  /** 8 bytes; in a debug domain, bit 0 of byte 0 is set. */
  readonly tdAttributes?: Uint8Array;
}

const ZERO_48 = new Uint8Array(48);

/** The registers and logs of one boot. All methods are synchronous, so quote and log always match. */
export class DevelopmentTrustDomain {
  readonly #quoter: DevelopmentQuoter;
  readonly #boot;
  readonly #tdAttributes: Uint8Array;
  #runtimeEvents: readonly RuntimeEvent[] = [];
  #log: readonly TdxEvent[];
  #rtmr3: Uint8Array = ZERO_48;

  /** @throws TypeError for an image hash of another length */
  constructor(
    quoter: DevelopmentQuoter,
    { imageHash, vmConfig, tdAttributes = DEFAULT_TD_ATTRIBUTES }: TrustDomainOptions,
  ) {
    if (imageHash.length !== 32) throw new TypeError('imageHash must be 32 bytes');
    this.#quoter = quoter;
    this.#boot = developmentBoot(imageHash, vmConfig);
    this.#log = [...this.#boot.events];
    this.#tdAttributes = tdAttributes;
  }

  /** RTMR3 := SHA384(RTMR3 ‖ event digest) (notes/attestation.md section 1.4), then the logs. */
  extend(event: RuntimeEvent): void {
    // Includes preimages, so that version 2 events verify wherever this log is sent (trap T6).
    const logged = asTdxEvent(event, { withPreimage: true });
    this.#rtmr3 = sha384(this.#rtmr3, logged.digest);
    this.#log = [...this.#log, logged];
    this.#runtimeEvents = [...this.#runtimeEvents, event];
  }

  /** Events so far. */
  get runtimeEvents(): readonly RuntimeEvent[] {
    return this.#runtimeEvents;
  }

  /**
   * A quote, and the log that replays to its registers.
   * @param reportData 64 bytes
   */
  quoted(reportData: Uint8Array): { readonly quote: Uint8Array; readonly eventLog: readonly TdxEvent[] } {
    const td = {
      mrTd: this.#boot.mrTd,
      mrConfigId: ZERO_48,
      mrOwner: ZERO_48,
      mrOwnerConfig: ZERO_48,
      rtmrs: [...this.#boot.rtmrs, this.#rtmr3],
      tdAttributes: this.#tdAttributes,
      xfam: DEFAULT_XFAM,
    } as const;
    return { quote: this.#quoter.quote(td, reportData), eventLog: this.#log };
  }
}
