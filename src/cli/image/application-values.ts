import type { TdxRegisters } from '../../attestation/launch/tdx-registers.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { BootVariant } from './boot-variants.ts';
import { type Launch, launchEvents, type PredictedEvent, RANDOM_INSTANCE } from './launch-events.ts';
import { snpSystem, type SystemMeasurements, tdxSystem } from './system-measurements.ts';

export interface TdxValues {
  /** While an application asks for its keys. */
  readonly starting: SystemMeasurements;
  /** Of a KMS, and of any application later. */
  readonly running: SystemMeasurements;
}

export interface Candidate extends TdxValues {
  readonly condition: string;
  readonly events: readonly string[];
}

/** What a policy says about an application; names as in its files, values in hex. */
export interface ApplicationValues {
  readonly compose_hash: string;
  readonly app_id: string;
  /** Only what holds for every candidate. */
  readonly tdx: TdxValues;
  /** The values on TDX for each way in which the machine may boot; empty if there is only one. */
  readonly candidates: readonly Candidate[];
  /** The values on a TDX host with PCI hotplug on; empty unless the values above only assume that it is off. */
  readonly with_hotplug: readonly Candidate[];
  /** null without a launch digest. Nothing changes there after the launch. */
  readonly sev_snp: SystemMeasurements | null;
  /** The run-time events that TDX machines are expected to measure; empty if unknown, or if candidates differ in them. */
  readonly events: readonly string[];
  /** Why something is null. */
  readonly notes: readonly string[];
}

/** Launch measurements; null where there are none. */
export interface Launches {
  readonly tdx: TdxRegisters | null;
  /** With PCI hotplug on, if `tdx` only assumes that it is off. */
  readonly tdxWithHotplug: TdxRegisters | null;
  readonly snp: Uint8Array | null;
}

export const HOTPLUG_ON =
  'the host has PCI hotplug on (qemu_hotplug_off = false, the default before upstream dstack 0.6.0)';

const UNKNOWN_EVENTS: PredictedEvent = {
  event: '',
  payload: new Uint8Array(),
  version: 1,
  unknown: 'the run-time events of this release are not known: name them with --events',
};

export function applicationValues(
  { tdx, tdxWithHotplug, snp }: Launches,
  launch: Launch,
  variants: readonly BootVariant[],
): ApplicationValues {
  const notes = new Set(launch.compose.hasInstanceId ? [RANDOM_INSTANCE] : []);
  const candidateOf = (registers: TdxRegisters | null, { conditions, names, configId }: BootVariant): Candidate[] => {
    // mr_system depends on the key provider alone, whatever else is measured.
    const events =
      names === null
        ? [UNKNOWN_EVENTS, ...launchEvents(['boot-mr-done', 'key-provider'], launch)]
        : launchEvents(names, launch);
    if (registers === null) return [];
    for (const { unknown } of events) if (unknown !== null) notes.add(unknown);
    return [
      {
        condition: conditions.join(', and '),
        events: names === null ? [] : events.map(({ event }) => event),
        starting: tdxSystem(registers, launch, events, 'boot-time', configId),
        running: tdxSystem(registers, launch, events, 'runtime', configId),
      },
    ];
  };
  // Only the VMM of 0.5 sets version 2, and it has PCI hotplug on by default.
  const candidates = variants.flatMap((one) => candidateOf(one.configId === 2 ? (tdxWithHotplug ?? tdx) : tdx, one));
  const withHotplug = variants
    .filter(({ configId }) => configId !== 2)
    .flatMap((one) => candidateOf(tdxWithHotplug, { ...one, conditions: [HOTPLUG_ON, ...one.conditions] }));
  const agreed = <T>(pick: (candidate: Candidate) => T): T | null => {
    const [first = null, ...others] = candidates.map(pick);
    return others.every((other) => JSON.stringify(other) === JSON.stringify(first)) ? first : null;
  };
  const view = (name: keyof TdxValues): SystemMeasurements => ({
    mr_system: agreed((candidate) => candidate[name].mr_system),
    mr_aggregated: agreed((candidate) => candidate[name].mr_aggregated),
  });
  const differ = candidates.length > 1 && agreed(({ starting, running }) => [starting, running]) === null;
  if (differ) notes.add('the files do not decide mr_aggregated on TDX: take the candidate whose condition holds');
  return {
    compose_hash: hex(launch.compose.hash),
    app_id: hex(launch.appId),
    tdx: { starting: view('starting'), running: view('running') },
    candidates: differ ? candidates : [],
    with_hotplug: withHotplug,
    sev_snp: snp === null ? null : snpSystem(snp, launch),
    events: agreed(({ events }) => events) ?? [],
    notes: [...notes],
  };
}
