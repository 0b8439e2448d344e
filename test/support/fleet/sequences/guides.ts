// The commands of release 0.4 print no findings. An operator of those follows the guides, and tries what is plausible.
import { existsSync } from 'node:fs';
import type { Errand, Finding } from './remedies.js';

const finding = (remedy: string, subject = '', code = 'GUIDE'): Finding => ({ code, subject, remedy });
const edit = (code: string, subject = ''): Finding => finding('change-policy', subject, code);
const run = (words: string): Finding => ({ ...finding('run'), command: `dstack fleet ${words}` });

/** The operator passes over each of these that changes nothing. @param next the field of `fleet status --json` */
export function stepsOfGuides(errand: Errand, status: number | null, next: unknown): Finding[] {
  const { site, words, without } = errand;
  const { state, host, network } = site;
  const known = site.recorded('machines').filter((name) => !without.has(name));
  const isForeign = site.kind.policy === 'foreign';
  const deployment = known.flatMap((name) => [
    ...(isForeign && !host.machines.has(name) ? [edit('ALLOW_KMS', name)] : []),
    finding('start', name),
  ]);
  if (status === 4)
    return [
      ...(site.kind.policy === 'copy' ? [finding('deliver-policy')] : []),
      ...deployment,
      ...(isForeign ? foreignEdits(errand) : []),
      ...procedure(errand),
    ];
  const pinning = state.listed.filter((name) => known.includes(name) && site.recordOf(name).expectedRoot);
  const isAllLost = !known.some((name) => host.hasKeys(name));
  const to = words.indexOf('--to') + 1;
  return [
    finding('start-policy'),
    ...known.filter((name) => network.isMisdirected(name)).map((name) => finding('mend-address', name)),
    ...[...known, ''].map((name) => finding('set-clock', name)),
    finding('merge-policy'),
    ...deployment,
    ...(isAllLost ? pinning.slice(0, 1).map((name) => finding('restore', name)) : []),
    ...(typeof next === 'string' ? [{ ...finding('run'), command: next }] : []),
    ...(state.listed.some((name) => !host.hasKeys(name) && !without.has(name)) ? [run('apply')] : []),
    ...(to > 0 ? [run(words.with(to, String(Number(words[to]) + 1)).join(' '))] : []),
  ];
}

function foreignEdits({ site, words }: Errand): Finding[] {
  const [isLeaked, activates] = [words.includes('--leaked'), words.includes('--activate')];
  if (words.includes('--app')) return [edit(isLeaked ? 'MARK_APP_LEAK' : 'SET_APP_EPOCH')];
  if (isLeaked) return [edit(activates ? 'REPLACE_LEAKED_ROOT' : 'WITHDRAW_ROOT')];
  const leaving = site.recorded('machines').filter((name) => !site.state.listed.includes(name));
  return [
    edit('REGISTER_ROOT'),
    ...(activates ? [edit('ACTIVATE_ROOT')] : []),
    ...leaving.map((name) => edit('REMOVE_KMS', name)),
  ];
}

function procedure({ site, words }: Errand): Finding[] {
  const command = words.join(' ');
  if (command === 'apply') return site.state.outgoing.map((name) => finding('remove-replica', name));
  if (command === 'rotate --leaked' && !existsSync(site.path('leak.json'))) return [finding('replace-replicas')];
  if (command === 'rotate --leaked --activate') return [run('rotate --leaked --revoke')];
  return ['rotate', 'rotate --leaked'].includes(command) ? [run(`${command} --activate`)] : [];
}
