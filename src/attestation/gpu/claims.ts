import type { GpuChip } from './model.ts';

/** What is proven about one GPU or switch. Names follow NVIDIA's own claims where those mean the same. */
export interface DeviceClaims {
  readonly kind: 'gpu' | 'switch';
  readonly chip: GpuChip;
  /** As certified, e.g. `GH100 A01 GSP BROM`. */
  readonly hwModel: string;
  /** Identifies the device for ever: decimal serial number of its certificate. */
  readonly ueid: string;
  /** The device's identifier on its links, hex; switches and GPUs name each other by it. */
  readonly pdi: string;
  /** Digest of the firmware that holds the signing key, hex. */
  readonly fwid: string;
  /** False where the report does not repeat it: switches, and drivers before 550. */
  readonly fwidInReport: boolean;
  readonly opaqueVersion: number;
  /** null for a switch. */
  readonly driverVersion: string | null;
  /** VBIOS of a GPU, BIOS of a switch. */
  readonly vbiosVersion: string;
  /** As reported; it has no published meaning but 2, protected PCIe. */
  readonly featureFlag: number | null;
  /** null where the report does not say. */
  readonly protectedPcie: boolean | null;
  readonly measurements: MeasurementClaims;
  /** `on-hold`: a signer of reference measurements is suspended, and the caller accepts that. */
  readonly revocation: 'good' | 'on-hold' | 'unchecked';
}

/** How the firmware compares with what NVIDIA published. Indices are those of the reference measurements. */
export interface MeasurementClaims {
  /** `tolerated`: some differ, and the caller accepts that; `unchecked`: reference measurements are missing. */
  readonly result: 'match' | 'tolerated' | 'unchecked';
  readonly matched: number;
  /** Not compared, because the part they measure is off. */
  readonly skipped: readonly number[];
  /** Different, but tolerated. */
  readonly mismatched: readonly number[];
  /** Measured, but in no file of reference measurements. */
  readonly unlisted: readonly number[];
  /** SHA-384 of the signed content of each file, hex. */
  readonly referenceDigests: readonly string[];
}
