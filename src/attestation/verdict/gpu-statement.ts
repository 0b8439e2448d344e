import type { GpuBootEvent } from '../gpu/boot-event.ts';
import type { DeviceClaims } from '../gpu/claims.ts';

/** The verdict on one GPU or switch of a machine, ordered by certainty. */
export interface GpuStatement {
  /** NVIDIA certified the device, it signed the challenge, and its firmware is as published. */
  readonly proven: DeviceClaims;
  /** Nothing but code in the machine says so. Modes are those at boot; null where the hardware does not measure them. */
  readonly claimed: {
    /** `expected-code` if both compose file and OS image are those that the caller named. */
    readonly by: 'expected-code' | 'unknown-code';
    readonly inThisMachine: true;
    readonly confidentialComputing: GpuBootEvent['ccMode'] | null;
    readonly developerTools: false | null;
  };
  readonly unproven: readonly UnprovenAboutGpu[];
}

/**
 * Always: that the answers of the device are not passed on from another computer, that it is still there, and which code
 * uses it. The others where no event about GPUs is measured.
 */
export type UnprovenAboutGpu =
  | 'not-relayed'
  | 'still-plugged-in'
  | 'what-runs-on-it'
  | 'there-at-boot'
  | 'confidential-computing'
  | 'developer-tools-off';

/**
 * Says what no signature of a GPU covers.
 * @param event null where the hardware measures none
 */
export function notProven(
  event: GpuBootEvent | null,
  by: GpuStatement['claimed']['by'],
): Pick<GpuStatement, 'claimed' | 'unproven'> {
  const always = ['not-relayed', 'still-plugged-in', 'what-runs-on-it'] as const;
  if (event === null)
    return {
      claimed: { by, inThisMachine: true, confidentialComputing: null, developerTools: null },
      unproven: [...always, 'there-at-boot', 'confidential-computing', 'developer-tools-off'],
    };
  return {
    claimed: { by, inThisMachine: true, confidentialComputing: event.ccMode, developerTools: false },
    unproven: always,
  };
}
