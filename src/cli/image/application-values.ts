import type { TdxRegisters } from '../../attestation/launch/tdx-registers.js';
import { hex } from '../../lib/encoding/hex.js';
import type { BootVariant } from './boot-variants.js';
import { type Launch, launchEvents, type PredictedEvent, RANDOM_INSTANCE } from './launch-events.js';
import { snpSystem, type SystemMeasurements, tdxSystem } from './system-measurements.js';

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
  readonly snp: Uint8Array | null;
}

const UNKNOWN_EVENTS: PredictedEvent = {
  event: '',
  payload: new Uint8Array(),
  version: 1,
  unknown: 'the run-time events of this release are not known: name them with --events',
};

export function applicationValues(
  { tdx, snp }: Launches,
  launch: Launch,
  variants: readonly BootVariant[],
): ApplicationValues {
  const notes = new Set(launch.compose.hasInstanceId ? [RANDOM_INSTANCE] : []);
  const candidates = variants.flatMap(({ conditions, names, configId }): Candidate[] => {
    // mr_system depends on the key provider alone, whatever else is measured.
    const events =
      names === null
        ? [UNKNOWN_EVENTS, ...launchEvents(['boot-mr-done', 'key-provider'], launch)]
        : launchEvents(names, launch);
    if (tdx === null) return [];
    for (const { unknown } of events) if (unknown !== null) notes.add(unknown);
    return [
      {
        condition: conditions.join(', and '),
        events: names === null ? [] : events.map(({ event }) => event),
        starting: tdxSystem(tdx, launch, events, 'boot-time', configId),
        running: tdxSystem(tdx, launch, events, 'runtime', configId),
      },
    ];
  });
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
    sev_snp: snp === null ? null : snpSystem(snp, launch),
    events: agreed(({ events }) => events) ?? [],
    notes: [...notes],
  };
}
