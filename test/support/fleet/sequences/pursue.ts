// An operator who wants one command to succeed, and does nothing but what its findings say.
import { setTimeout as delay } from 'node:timers/promises';
import type { Oracle } from './oracle.ts';
import { type Errand, type Finding, REMEDIES } from './remedies.ts';
import type { Site } from './site.ts';

export interface World {
  readonly site: Site;
  readonly oracle: Oracle;
  /** Counts an event or an outcome. */
  readonly note: (event: string) => void;
}

export interface Pursuit {
  /** The arguments of a later command of the same procedure. The operator stops when that is advised. */
  readonly until?: string;
}

const MAX_COMMANDS = 25;
/** Milliseconds after which the operator repeats a command whose advice was followed already. */
const PATIENCE_MS = 3_000;

/** Runs `dstack fleet <wanted>` until it succeeds. @returns the replicas that were left out */
export async function pursue(world: World, wanted: string, pursuit: Pursuit = {}): Promise<ReadonlySet<string>> {
  const { site } = world;
  const { until } = pursuit;
  const [pending, without, met] = [[wanted], new Set<string>(), new Set<string>()];
  let hasWaited = false;
  for (let count = 0; pending.length > 0; count++) {
    const command = String(pending.at(-1));
    const errand = { site, words: command.split(' '), without };
    const { status, findings, output } = await attempt(world, errand);
    if (status === 0) {
      pending.pop();
      continue;
    }
    const stuck = (why: string): Error => new Error(`no progress: ${why}. The last command printed:\n${output}`);
    const state = JSON.stringify([command, status, findings, stateOf(errand)]);
    if (met.has(state)) throw stuck('the same state has come again');
    if (count === MAX_COMMANDS) throw stuck(`${count} commands were not enough`);
    const advice = await follow(world, errand, findings);
    if (advice === 'nothing') {
      if (hasWaited) throw stuck(findings.length > 0 ? 'no remedy changes anything' : 'there is no finding');
      await delay(PATIENCE_MS);
    } else met.add(state);
    hasWaited = advice === 'nothing';
    if (typeof advice === 'string') continue;
    if (advice.next === until) break;
    if (succeeds(advice.next, command)) pending.pop();
    pending.push(advice.next);
  }
  return without;
}

/** A later step of a rotation takes the place of the earlier one, whose repetition would begin another rotation. */
function succeeds(next: string, command: string): boolean {
  const procedureOf = (words: string): string => words.replace(/ --(activate|revoke|to \d+)/g, '');
  return next.startsWith('rotate') && procedureOf(next) === procedureOf(command);
}

async function attempt({ site, oracle, note }: World, errand: Errand) {
  const { words, without } = errand;
  const args = [...words, ...[...without].flatMap((name) => ['--without', name])];
  const judge = oracle.watch(words, [...without]);
  const started = performance.now();
  const { status, stdout, stderr } = await site.run(['fleet', ...args, '--json']);
  const json: { findings?: Finding[]; next?: unknown } = stdout === '' ? {} : JSON.parse(stdout);
  const given = json.findings?.map(({ code, subject, remedy, command = '' }) => ({ code, subject, remedy, command }));
  const seconds = ((performance.now() - started) / 1000).toFixed(0);
  const codes = given?.map(({ code, subject }) => `${code} ${subject}`.trim()).join(', ') ?? '';
  site.trace.push(`  fleet ${args.join(' ')} -> ${status} (${seconds} s) ${codes}`);
  note(`${words.filter((word) => !/\d/.test(word)).join(' ')} -> ${status}`);
  await judge(status);
  const findings = given ?? [];
  // A doubt about a prepared root ends with its activation, which `status` names as the next command.
  const last = status === 3 && typeof json.next === 'string' ? [json.next] : [];
  const next = last.map((command) => ({ code: 'NEXT_COMMAND', subject: '', remedy: 'run', command }));
  return { status, findings: [...findings, ...next], output: stderr + stdout };
}

/** Acts on the first finding that changes anything. The machines of one list are deployed together. */
async function follow(
  { site, note }: World,
  errand: Errand,
  findings: readonly Finding[],
): Promise<'nothing' | 'changed' | { readonly next: string }> {
  const isDeployment = ({ remedy, code }: Finding): boolean =>
    remedy === 'start' || code === 'ALLOW_KMS' || code === 'POLICY_DIFFERS';
  let result: 'nothing' | 'changed' = 'nothing';
  for (const finding of findings) {
    if (result === 'changed' && !isDeployment(finding)) break;
    const { remedy, subject, command = '' } = finding;
    const before = stateOf(errand);
    // The holders have no other copy than that of this folder.
    if (remedy === 'run' || (finding.code === 'NO_BACKUP' && command !== '')) {
      note('remedy run');
      const next = await runAdvised(errand, command);
      return next === null ? 'changed' : { next };
    }
    await REMEDIES[remedy]?.(errand, finding);
    if (stateOf(errand) === before) continue;
    site.trace.push(`    ${remedy} ${subject}`.trimEnd());
    note(`remedy ${remedy}`);
    result = 'changed';
    if (!isDeployment(finding)) break;
  }
  return result;
}

/** Runs any command but one of `dstack fleet`, whose arguments it returns. */
async function runAdvised({ site, without }: Errand, command: string): Promise<string | null> {
  const [, ...args] = command.split(' ').map((word) => word.replace(/^'(.*)'$/, '$1'));
  if (args[0] === 'fleet') {
    for (const [, name = ''] of command.matchAll(/--without (\S+)/g)) without.add(name);
    return args
      .slice(1)
      .join(' ')
      .replaceAll(/ (--without|--file|-f) \S+/g, '');
  }
  const { status, stderr } = await site.run(args, site.adminTokenFor(command));
  site.trace.push(`    ${command} -> ${status} ${stderr.trim()}`);
  return null;
}

/** Further backups and records are left out, since a circle may add some in each round. */
function stateOf({ site, without }: Errand): string {
  const { state, host, network, policies } = site;
  return JSON.stringify([
    [state.listed, state.shift, state.acknowledged, [...without], site.recorded('machines'), site.verifiedRoots],
    [...host.machines.values()].map(({ name, shift }) => [name, shift, host.isRunning(name), host.hasKeys(name)]),
    [network.detours, policies.isRunning, policies.inForce, policies.named],
    [policies.certificateEndsSoon, policies.isMountedAlone],
  ]);
}
