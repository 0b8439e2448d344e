// Finds commands that take code from a registry. The match is loose, because no list has every option and every wrapper:
// a package manager counts anywhere in a command, and its verb anywhere after it.
import { posix } from 'node:path';
import { shortened } from '../tree.ts';
import { isPinned } from './images.ts';
import { type Call, isOption } from './known-programs.ts';
import { STARTS_NOTHING } from './shell-programs.ts';
import { anyOf } from './special-variables.ts';

export interface RegistryCode {
  readonly name: string;
  /** False if a lock file or a digest may fix the content. */
  readonly isCertain: boolean;
}

/** What must follow a verb, so that it takes packages from a registry. */
type Condition = (operands: readonly string[]) => boolean;

const ALWAYS: Condition = () => true;
const isLocal = (text: string): boolean => /^\.?\.?(\/|$)/.test(text);
const WITH_NAME: Condition = (operands) => operands.some((text) => !isOption(text) && !isLocal(text));
/** Without any operand, the names may come from `xargs`. `--path` is cargo's. */
const UNLESS_LOCAL: Condition = (operands) =>
  !operands.some((text) => /^--path(=|$)/.test(text)) && (WITH_NAME(operands) || !operands.some(isLocal));
const WITH_TOOL: Condition = (operands) => operands.some((text) => /^(run|install|upgrade)$/.test(text));
const WITH_BRANCH: Condition = (operands) => operands.some((text) => /@(latest|main|master)$/.test(text));
const WITH_ADDRESS: Condition = (operands) => /^(https?|npm|jsr):./.test(operands.find((one) => !isOption(one)) ?? '');

interface Rule {
  readonly managers: RegExp;
  /** Null for a manager that needs no verb. */
  readonly verbs: RegExp | null;
  readonly condition: Condition;
  /** `lock`: it installs a project, whose lock file has hashes and can be required. `maybe`: it follows such a file unasked. */
  readonly kind: 'name' | 'lock' | 'maybe';
}

const rule = (managers: string, verbs: string | null, condition: Condition, kind: Rule['kind'] = 'name'): Rule => ({
  managers: anyOf(managers),
  verbs: verbs === null ? null : anyOf(verbs),
  condition,
  kind,
});

const RULES: readonly Rule[] = [
  rule(String.raw`pip[\d.]*`, 'install sync', ALWAYS),
  rule(
    'pipx uv conda (micro)?mamba gem cargo apt(-get|itude)? yum (micro)?dnf zypper opkg',
    '(re)?install',
    UNLESS_LOCAL,
  ),
  rule('apt(-get|itude)? yum (micro)?dnf apk', '(dist-|full-)?upgrade', ALWAYS),
  rule('apk uv poetry npm pnpm yarn bun bundle', 'add', WITH_NAME),
  rule('npm', 'install i', ALWAYS),
  rule('pnpm yarn bun bundle', 'install i', ALWAYS, 'lock'),
  rule('npm pnpm yarn bun bundle gem poetry composer', 'update upgrade require', ALWAYS),
  rule('conda (micro)?mamba', 'create update', ALWAYS),
  rule('npm', 'exec x', WITH_NAME),
  rule('pnpm yarn bun', 'dlx x', WITH_NAME),
  rule('pipx', 'run', WITH_NAME),
  rule('npx bunx uvx', null, WITH_NAME),
  rule('uv', 'sync', ALWAYS, 'lock'),
  rule('uv', 'tool', WITH_TOOL),
  rule('go', 'install run get', WITH_BRANCH),
  rule('deno', 'run', WITH_ADDRESS),
  rule('deno', null, WITH_ADDRESS),
  rule('uv', 'run', ALWAYS, 'maybe'),
  rule('poetry composer', 'install', ALWAYS, 'maybe'),
  rule('mvnw? gradlew?', null, WITH_NAME, 'maybe'),
];

/** The words after these are another program's. */
const HANDS_OVER = anyOf('-- run run-script exec start test ci pip');
/** With such an option, a manager takes nothing from a registry, or only what it has the hash of. */
const TAKES_NOTHING = anyOf('--(require-hashes|no-index|offline|no|no-install|no-network|no-download|no-sync)');
const DEMANDS_LOCK = anyOf('--(frozen|frozen-lockfile|immutable|locked|deployment)');
/** Keeps the work on a long command in proportion to its length. */
const MAX_WORDS = 256;

/** Describes the code that a call takes from a registry by a name, or gives null. */
export function registryCodeOf(call: Call): RegistryCode | null {
  if (STARTS_NOTHING.test(call[0])) return null;
  const found = call.slice(0, MAX_WORDS).flatMap((word, at) => {
    const [program, operands] = [posix.basename(word), call.slice(at + 1, at + MAX_WORDS)];
    if (/^(docker|nerdctl|podman)$/.test(program)) return imageOf(operands) ?? [];
    const isCertain = (at === 0 && isBareYarn(program, operands)) || downloads(program, operands);
    return isCertain === null ? [] : { name: `packages that ${program} downloads`, isCertain };
  });
  return found.find(({ isCertain }) => isCertain) ?? found[0] ?? null;
}

const isBareYarn = (program: string, operands: readonly string[]): boolean =>
  program === 'yarn' &&
  operands.every(isOption) &&
  !operands.some((text) => /^(-v|--version)$/.test(text) || TAKES_NOTHING.test(text) || DEMANDS_LOCK.test(text));

/** @returns false if it may download, and null if it does not */
function downloads(manager: string, operands: readonly string[]): boolean | null {
  const rules = RULES.filter(({ managers }) => managers.test(manager));
  if (rules.length === 0) return null;
  // No lock file covers the packages that `uv run --with` adds.
  if (manager === 'uv' && operands.some((text) => /^--with(=|$)/.test(text))) return true;
  if (operands.some((text) => TAKES_NOTHING.test(text))) return null;
  const at = operands.findIndex((text) => HANDS_OVER.test(text) || rules.some(({ verbs }) => verbs?.test(text)));
  const met = rules.find(({ verbs, condition }) =>
    verbs === null ? condition(operands) : verbs.test(operands[at] ?? '') && condition(operands.slice(at + 1)),
  );
  if (met === undefined || (met.kind !== 'name' && operands.some((text) => DEMANDS_LOCK.test(text)))) return null;
  return met.kind !== 'maybe';
}

const DOCKER_SWITCH =
  /^(-[ditPqD]+|--(rm|detach|interactive|tty|privileged|init|read-only|quiet|publish-all|no-healthcheck|oom-kill-disable|debug|tls(verify)?)|--?[\w-]+=.*|-[a-z][^a-z].*)$/s;

function imageOf(operands: readonly string[]): RegistryCode | null {
  let at = 0;
  const next = (): string | undefined => {
    while (isOption(operands[at] ?? '')) at += DOCKER_SWITCH.test(operands[at] ?? '') ? 1 : 2;
    return operands[at++];
  };
  const first = next();
  const verb = first === 'container' || first === 'plugin' ? next() : first;
  if (first === 'plugin') return verb === 'install' ? { name: 'a plug-in of Docker', isCertain: true } : null;
  const image = verb === 'run' || verb === 'create' ? next() : undefined;
  if (image === undefined || isPinned(image)) return null;
  // An unknown end may be a digest.
  const isCertain = !/^\0\w*\0$|@[^@]*\0$/.test(image);
  return { name: `image ${shortened(image.replaceAll(/\0\w*\0/g, '…'))}, which has no digest`, isCertain };
}
