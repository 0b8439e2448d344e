// The entry points of `dstack fleet status`, `apply`, `allow`, `revoke`, `backup` and `rotate`.
import { lockIfPossible } from '../../kms/store/open-key-store.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { withRemedies } from '../remedies.ts';
import type { CommandResult } from '../command-result.ts';
import type { NewKeysOptions } from '../shared-options.ts';
import { asCommandError } from '../run-command.ts';
import { apply } from './apply.ts';
import { allow } from './apps/allow.ts';
import { recordStatedIds } from './apps/requests.ts';
import { revoke } from './apps/revoke.ts';
import { readVersionName } from './apps/version-name.ts';
import { writeEnclaveSettings } from './apps/versions.ts';
import { pinProviders, withProjectNumber } from './complete-file.ts';
import { backUp } from './backup/backup.ts';
import { about, type Finding, finding, linesOf, PersonMustAct, POLICY, REPEAT, Stopped } from './finding.ts';
import { type FleetFile, readFleetFile } from '../shared/fleet-file/fleet-file.ts';
import { readApps } from './folder/apps.ts';
import { readChanges } from './folder/changes.ts';
import { readMachines } from './folder/machines.ts';
import { rewriteFleetFile } from '../shared/fleet-folder/named-files.ts';
import { lockFile } from '../shared/fleet-folder/paths.ts';
import { judge } from './judge/judge.ts';
import { withoutEffectsOfPolicyFailure } from './judge/effects.ts';
import { fleetFileFindings } from './judge/fleet-file.ts';
import { assertNoOpenLeak } from './leak/open-leak.ts';
import { observe } from './state/picture.ts';
import { returnedValues } from './machines/returned-values.ts';
import { rotateApp } from './rotation/rotate-app.ts';
import { rotateLeakedApp } from './leak/rotate-leaked-app.ts';
import { revokeAfterLeak, rotateAfterLeak } from './leak/rotate-leaked.ts';
import { demandCheckablePolicy } from './rotation/checkable-policy.ts';
import { rotateRoot } from './rotation/rotate-root.ts';
import { refused, type Run, warn } from './run.ts';
import { migrateAppEpochs } from './state/app-epochs.ts';
import { status } from './status.ts';
import { demandTakenOver, draftFleetFile } from './takeover/first-file.ts';
import { takeOver } from './takeover/take-over.ts';

export interface FleetOptions extends NewKeysOptions {
  readonly file: string;
  readonly without: readonly string[];
  readonly again?: readonly (number | string)[];
}

export interface RotateOptions extends FleetOptions {
  readonly activate?: boolean;
  readonly leaked?: boolean;
  readonly revoke?: boolean;
  readonly app?: string;
  readonly to?: number;
}

/** Returns the closing sentences. */
type Procedure = (run: Run) => Promise<readonly string[]>;

export async function statusFleet(options: FleetOptions, say: Run['say']): Promise<CommandResult> {
  demandTakenOver(options.file);
  const run = runOf(options, say);
  if (run.fleet.migration !== null)
    run.say(`Note: ${run.fleet.path} still has \`version\`. Any other fleet command migrates it.`);
  await migrateAppEpochs(run.fleet);
  return status(run);
}

export async function applyFleet(options: FleetOptions, say: Run['say']): Promise<CommandResult> {
  const questions = await draftFleetFile(options.file, (line) => say(printable(line)));
  if (questions.length > 0) return yourTurn([...questions, REPEAT], [], []);
  await pinProviders(options.file, (line) => say(printable(line)));
  return runLocked(options, say, async (run) => apply(await takeOver(run)));
}

export async function allowFleet(
  options: FleetOptions,
  say: Run['say'],
  names: readonly string[],
): Promise<CommandResult> {
  demandTakenOver(options.file);
  return runLocked(options, say, (run) => allow(run, names), names);
}

export async function revokeFleet(
  options: FleetOptions,
  say: Run['say'],
  targets: readonly string[],
): Promise<CommandResult> {
  demandTakenOver(options.file);
  return runLocked(options, say, (run) => revoke(run, targets));
}

export async function backupFleet(options: FleetOptions, say: Run['say']): Promise<CommandResult> {
  demandTakenOver(options.file);
  return runLocked(options, say, unlessLeakIsOpen(backUp));
}

export async function rotateFleet(options: RotateOptions, say: Run['say']): Promise<CommandResult> {
  const rotate = chooseRotation(options);
  demandTakenOver(options.file);
  await pinProviders(options.file, (line) => say(printable(line)));
  return runLocked(options, say, async (run) => {
    await demandCheckablePolicy(run);
    return rotate(run);
  });
}

/**
 * Chooses the procedure for the options of `dstack fleet rotate`.
 * @throws CommandError USAGE for options that do not go together
 */
function chooseRotation({
  activate = false,
  leaked = false,
  revoke: revokes = false,
  app,
  to,
}: RotateOptions): Procedure {
  if (app !== undefined && leaked) return unlessLeakIsOpen((run) => rotateLeakedApp(run, app, to));
  if (app !== undefined) return unlessLeakIsOpen((run) => rotateApp(run, app, to));
  if (to !== undefined) throw new CommandError('USAGE', '--to needs --app');
  if (revokes && !leaked) throw new CommandError('USAGE', '--revoke needs --leaked');
  if (revokes) return revokeAfterLeak;
  if (leaked) return (run) => rotateAfterLeak(run, activate);
  return unlessLeakIsOpen((run) => rotateRoot(run, activate));
}

/** Wraps a procedure so that it refuses to start while a leaked root is being replaced. */
function unlessLeakIsOpen(procedure: Procedure): Procedure {
  return (run) => {
    assertNoOpenLeak(run.fleet);
    return procedure(run);
  };
}

/** Reads fleet.toml, and sorts the values of --without into names of replicas, hashes, application ids and the policy. */
function runOf({ file, without: given, again = [], ...newKeys }: FleetOptions, say: Run['say']): Run {
  const isHash = (text: string): boolean => /^[0-9a-f]{64}$/.test(text);
  const fleet = readFleetFile(file);
  const names = new Set([...fleet.replicas, ...readMachines(fleet)].map(({ name }) => name));
  const idOf = (text: string): string => (names.has(text) ? text : (readApps(fleet).get(text)?.id ?? text));
  const withoutValues = given.map((text) => idOf(text.replace(/^0x(?=[0-9a-f]{64}$)/, '')));
  const isAppId = (text: string): boolean => /^[0-9a-f]{40}$/.test(text) && !names.has(text);
  const isPolicy = (text: string): boolean => text === POLICY && !names.has(text);
  const without = withoutValues.filter((text) => !isHash(text) && !isAppId(text) && !isPolicy(text));
  const run: Run = {
    fleet,
    without,
    again: again.filter((one) => typeof one === 'number'),
    againVersions: again.filter((one) => typeof one === 'string'),
    newKeys,
    acknowledged: withoutValues.filter(isHash),
    withoutApps: withoutValues.filter(isAppId),
    withoutPolicy: withoutValues.some(isPolicy),
    say: (line) => say(printable(withRemedies(line))),
  };
  // An unknown name is no error, since an earlier run of the same command may have retired that replica.
  for (const name of without)
    if (!names.has(name)) run.say(`Note: the fleet has no replica ${name} (from --without). The command goes on.`);
  return run;
}

/**
 * Runs a procedure that changes the fleet, while no other command in this folder can. A step that a person must take
 * becomes a result with exit status 4, and not an error.
 * @param allowed the applications that the procedure allows
 */
async function runLocked(
  options: FleetOptions,
  say: Run['say'],
  procedure: Procedure,
  allowed: readonly string[] = [],
): Promise<CommandResult> {
  const warnings: Finding[] = [];
  const given = runOf(options, say);
  checkAgain(given, allowed);
  const run = { ...given, fleet: await withProjectNumber(given.fleet), warnings };
  const lock = await lockFolder(run.fleet);
  const leftOut = run.without.map((name) => `${name} was left out. It was neither checked nor changed.`);
  try {
    checkFleetFile(run);
    await saveMigration(run);
    await migrateAppEpochs(run.fleet);
    await recordStatedIds(run.fleet);
    const text = [...(await procedure(run).finally(() => writeEnclaveSettings(run))), ...leftOut];
    return { text, json: { done: true, text, findings: warnings } };
  } catch (thrown) {
    const error = asCommandError(thrown);
    if (error instanceof PersonMustAct) return yourTurn(error.findings, warnings, leftOut);
    const hasFindings = error instanceof Stopped && error.findings.length > 0;
    if (error instanceof CommandError && !hasFindings) throw await withLikelyCause(run, error);
    throw error;
  } finally {
    lock.release();
  }
}

/** @throws CommandError USAGE for a value of --again that can have no effect */
function checkAgain({ fleet, again = [], againVersions = [] }: Run, allowed: readonly string[]): void {
  for (const number of again)
    if (!readChanges(fleet).some((change) => change.number === number))
      throw new CommandError('USAGE', `--again ${number} names no change of this folder`);
  for (const text of againVersions) {
    const { name } = readVersionName(text);
    if (!allowed.includes(name))
      throw new CommandError('USAGE', `--again ${text} is only for \`dstack fleet allow ${name}\``);
  }
}

/** Stops at an old copy of fleet.toml, and warns of any other value from before a leak, before anything is written. */
function checkFleetFile(run: Run): void {
  const { fleet } = run;
  for (const found of fleetFileFindings({ fleet, returned: returnedValues(fleet) })) {
    if (found.code === 'OLD_FLEET_FILE') throw new Stopped('REFUSED', [found]);
    warn(run, { ...found, text: `${found.text}.` });
  }
}

async function saveMigration({ fleet: { path, migration }, say }: Run): Promise<void> {
  if (migration === null) return;
  await rewriteFleetFile(path, migration.text);
  say(`Migrated ${path}. No file of a machine has changed.`);
  for (const change of migration.changes) say(`  ${change}`);
}

function lockFolder(fleet: FleetFile): ReturnType<typeof lockIfPossible> {
  const path = lockFile(fleet);
  return lockIfPossible({ path, pollIntervalMs: 50, deadlineMs: 200 }).catch((error: unknown) => {
    const isBusy = error instanceof EvidenceSourceError && error.code === 'DEVICE_BUSY';
    throw isBusy ? refused(`another command is changing the fleet of ${fleet.path}. Wait until it has ended`) : error;
  });
}

/**
 * The result of a command that waits for a person: the steps to take, and exit status 4. Notes appear in the text, but
 * not among the findings.
 * @param leftOut a sentence for each replica that --without names
 */
function yourTurn(steps: readonly Finding[], warnings: readonly Finding[], leftOut: readonly string[]): CommandResult {
  const lines = linesOf(steps);
  const findings = [...steps.filter(({ code }) => code !== 'NOTE'), ...warnings];
  return {
    text: ['Your turn:', ...lines.map((line) => `  ${line}`), ...leftOut],
    json: { done: false, text: [...lines, ...leftOut], findings },
    status: 4,
  };
}

/**
 * Turns an error without findings into one with findings. If the replicas' policy is outdated or unreachable, or names
 * a root that none of them has, the findings say so, since that may be why the step failed. Otherwise the one finding is STEP_FAILED.
 */
async function withLikelyCause(run: Run, { code, message }: CommandError): Promise<Stopped> {
  const picture = code === 'USAGE' ? null : await observe(run).catch(() => null);
  const findings = picture === null ? [] : withoutEffectsOfPolicyFailure(picture, judge(picture));
  const causes = [
    ...about(findings, 'policy in force').filter((one) => one.code !== 'POLICY_NOT_SHOWN'),
    ...findings.filter((one) => one.code === 'ROOT_NOWHERE'),
  ];
  if (causes.length === 0) return new Stopped(code, [finding('STEP_FAILED', '', message)]);
  return new Stopped(code, causes, message, 'The following problem may be the cause. If it is, correct it first:');
}
