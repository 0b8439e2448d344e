import { type Weakness, weaknessLine } from '../../daemon/config/weakness.js';
import type { CommandResult } from '../command-result.js';
import { table } from '../table.js';
import type { AdminCall } from './admin-client.js';
import { describeComparison } from '../../kms/replicas/peer-state.js';

/** Elements of a repeated field, which JSON leaves out when it is empty. */
const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
const textsOf = (value: unknown): readonly string[] => listOf(value).map(String);

/** `dstack kms status`. The exit status is 1 when load balancers send callers elsewhere. */
export async function getKmsStatus(call: AdminCall): Promise<CommandResult> {
  const status = await call('GetStatus');
  const checks = listOf(status['checks']) as readonly Readonly<Record<string, string>>[];
  const weaknesses = listOf(status['weaknesses']) as readonly Weakness[];
  const ready = status['ready'] === true;
  return {
    text: [
      ...table([
        ['KMS', `${status['life']}, ${ready ? 'ready' : 'NOT READY'}, ${status['version']}`],
        ['root public key', String(status['k256_pubkey'] || 'none yet')],
        ['handover', handoverText(status)],
        ...fleetRows(status),
      ]),
      '',
      ...table(
        checks.map(({ name = '', status: result = '', reason = '', detail = '' }) => [
          result,
          name,
          [reason, detail].filter((text) => text !== '').join(': '),
        ]),
      ),
      ...(weaknesses.length > 0 ? ['', ...weaknesses.map(weaknessLine)] : []),
    ],
    json: status,
    status: ready ? 0 : 1,
  };
}

function fleetRows(status: Readonly<Record<string, unknown>>): readonly string[][] {
  const peers = listOf(status['peers']) as readonly Readonly<Record<string, unknown>>[];
  return [
    ...peers.map(({ url, differences, not_compared: reason = '' }) => [
      'replica',
      `${url} ${describeComparison({ differences: [...textsOf(differences)], notCompared: String(reason) })}`,
    ]),
    ...textsOf(status['need_restart']).map((key) => ['needs a restart', key]),
  ];
}

function handoverText({ handover, handover_seconds_left: left }: Readonly<Record<string, unknown>>): string {
  if (handover !== 'window') return handover === 'off' ? 'off: no KMS gets the root keys' : 'to KMSs of the policy';
  return Number(left) > 0
    ? `window open for ${left} s, to KMSs of the policy`
    : 'window closed: no KMS gets the root keys';
}

/** `dstack kms reload`. The exit status is 1 when a file has a mistake. */
export async function reloadKms(call: AdminCall): Promise<CommandResult> {
  const report = await call('Reload');
  const [changes, needRestart, problems] = ['changes', 'need_restart', 'problems'].map((name) => textsOf(report[name]));
  const epochProblems = textsOf(report['epoch_problems']);
  const text = [
    ...(changes ?? []),
    ...(needRestart ?? []).map((key) => `needs a restart: ${key}`),
    ...(problems ?? []).map((problem) => `not used: ${problem}`),
    ...epochProblems.map((problem) => `PROBLEM: ${problem}`),
  ];
  return {
    text: text.length === 0 ? ['Nothing has changed.'] : text,
    json: {
      changes,
      need_restart: needRestart,
      problems,
      ...(epochProblems.length === 0 ? {} : { epoch_problems: epochProblems }),
    },
    status: problems?.length === 0 && epochProblems.length === 0 ? 0 : 1,
  };
}

/** `dstack kms drain`. */
export async function drainKms(call: AdminCall, undo: boolean): Promise<CommandResult> {
  await call('Drain', { undo });
  const text = undo
    ? 'The KMS is back in service.'
    : 'The KMS is not ready any more, and sends its clients away. It still answers every call.';
  return { text: [text], json: { in_service: undo } };
}

/** `dstack kms handover`. @param minutes 0 closes the window */
export async function setHandoverWindow(call: AdminCall, minutes: number): Promise<CommandResult> {
  const seconds = Math.round(minutes * 60);
  await call('SetHandoverWindow', { seconds });
  const text =
    seconds === 0
      ? 'No KMS gets the root keys any more.'
      : `For ${minutes} minutes, KMSs that the policy lists get the root keys.`;
  return { text: [text], json: { seconds } };
}
