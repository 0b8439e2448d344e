import { table } from '../table.js';
import type { ApplicationValues, Candidate } from './application-values.js';

/** The values of a policy as text. */
export function valueLines(values: ApplicationValues, withTdx: boolean): readonly string[] {
  const { tdx, sev_snp: snp, events, candidates, notes } = values;
  const machines = [
    ...(withTdx
      ? ([
          ['TDX, starting', tdx.starting],
          ['TDX, running', tdx.running],
        ] as const)
      : []),
    ...(snp === null ? [] : [['SEV-SNP', snp] as const]),
  ];
  const rows = machines.flatMap(([name, { mr_system: system, mr_aggregated: aggregated }]) => [
    [`mr_system (${name})`, system ?? 'unknown'],
    [`mr_aggregated (${name})`, aggregated ?? 'unknown'],
  ]);
  return [
    ...table([['compose_hash', values.compose_hash], ['app_id', values.app_id], ...rows]),
    ...candidates.flatMap(candidateLines),
    '',
    ...(events.length === 0 ? [] : [`TDX machines are expected to measure ${events.join(', ')}`]),
    ...notes,
  ];
}

function candidateLines({ condition, starting, running, events }: Candidate): readonly string[] {
  const rows = [
    ['mr_aggregated (TDX, starting)', starting.mr_aggregated ?? 'unknown'],
    ['mr_aggregated (TDX, running)', running.mr_aggregated ?? 'unknown'],
    ['events', events.join(',')],
  ];
  return ['', `If ${condition}:`, ...table(rows)];
}
