import { Admin, type GetStatusResponse } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { CommandResult } from '../command-result.ts';
import { table } from '../table.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { sentJson, withFields } from '../shared/admin/prpc-messages.ts';
import { describeComparison } from '../../kms/replicas/peer-state.ts';

/** `dstack kms status`. The exit status is 1 when load balancers send callers elsewhere, or a revocation may be void. */
export async function getKmsStatus(call: AdminCall): Promise<CommandResult> {
  const status = await call(Admin.method.getStatus);
  const { life, ready, version, checks } = status;
  const risks = checks.filter(({ risksRevocation }) => risksRevocation).map(({ name }) => name);
  return {
    text: [
      ...table([
        ['KMS', `${life}, ${ready ? 'ready' : 'NOT READY'}, ${version}`],
        ['root public key', hex(status.k256Pubkey) || 'none yet'],
        ['handover', handoverText(status)],
        ...fleetRows(status),
      ]),
      '',
      ...table(
        checks.map(({ name, status: result, reason, detail }) => [
          result,
          name,
          detail.startsWith(reason) ? detail : [reason, detail].filter((text) => text !== '').join(': '),
        ]),
      ),
      ...(risks.length === 0 ? [] : ['', `A revocation may not be in force. Mend this first: ${risks.join(', ')}.`]),
    ],
    json: sentJson(status),
    status: ready && risks.length === 0 ? 0 : 1,
  };
}

function fleetRows({ peers, needRestart, policyRevision }: GetStatusResponse): readonly string[][] {
  return [
    ...(policyRevision ? [['policy', `has been at revision ${policyRevision.number}`]] : []),
    ...peers.map((peer) => ['replica', `${peer.url} ${describeComparison(peer)}`]),
    ...needRestart.map((key) => ['needs a restart', key]),
  ];
}

function handoverText({ handover, handoverSecondsLeft: left }: GetStatusResponse): string {
  if (handover !== 'window') return handover === 'off' ? 'off: no KMS gets the root keys' : 'to KMSs of the policy';
  return left > 0 ? `window open for ${left} s, to KMSs of the policy` : 'window closed: no KMS gets the root keys';
}

/** `dstack kms reload`. The exit status is 1 when a file has a mistake, or a change is not in force. */
export async function reloadKms(call: AdminCall): Promise<CommandResult> {
  const report = await call(Admin.method.reload);
  const { changes, needRestart, problems, epochProblems } = withFields(report, 'problems');
  const text = [
    ...changes,
    ...needRestart.map((key) => `needs a restart: ${key}`),
    ...problems.map((problem) => `not used: ${problem}`),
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
    status: [needRestart, problems, epochProblems].every(({ length }) => length === 0) ? 0 : 1,
  };
}

/** `dstack kms drain`. */
export async function drainKms(call: AdminCall, undo: boolean): Promise<CommandResult> {
  await call(Admin.method.drain, { undo });
  const text = undo
    ? 'The KMS is back in service.'
    : 'The KMS is not ready any more, and sends its clients away. It still answers every call.';
  return { text: [text], json: { in_service: undo } };
}

/** `dstack kms handover`. @param minutes 0 closes the window */
export async function setHandoverWindow(call: AdminCall, minutes: number): Promise<CommandResult> {
  const seconds = Math.round(minutes * 60);
  await call(Admin.method.setHandoverWindow, { seconds });
  const text =
    seconds === 0
      ? 'No KMS gets the root keys any more.'
      : `For ${minutes} minutes, KMSs that the policy lists get the root keys.`;
  return { text: [text], json: { seconds } };
}
