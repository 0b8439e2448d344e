// `dstack fleet apply`. The planner decides its steps.
import { kmsUrlsOf } from '../shared/fleet-file/cloud-file.ts';
import { reportedLeakFile } from '../shared/fleet-folder/paths.ts';
import { recordsOf } from '../shared/fleet-folder/records.ts';
import { newestServed, trustedRoots } from '../shared/fleet-folder/roots.ts';
import { abandonedRequests } from './apps/requests.ts';
import { continueRevocations } from './apps/revoke.ts';
import { about, type Code, finding, PersonMustAct, REPEAT, stoppedAt } from './finding.ts';
import { readMachines } from './folder/machines.ts';
import { judge } from './judge/judge.ts';
import { pinFindings } from './judge/pins.ts';
import { unrecordedLeakWarning } from './leak/leak-advice.ts';
import { AFTER_LEAK, isReplacingRoot } from './leak/open-leak.ts';
import { updateAdminAddresses } from './machines/adoption.ts';
import { converge } from './planner/converge.ts';
import { RULES } from './planner/rules.ts';
import { continueReplacement, openRootRequest } from './root-requests.ts';
import { type Run, warn } from './run.ts';
import { whatWasNotChecked } from './state/demand.ts';
import { adoptRoots } from './state/trusted-roots.ts';

/** A request for a root waits for none of these. */
const SIDE_ISSUES: readonly Code[] = ['NOT_DELETED', 'ALLOW_VERSIONS', 'NOTE'];

/** Makes the fleet match fleet.toml, and continues every open request. Returns the closing sentences. */
export async function apply(run: Run): Promise<readonly string[]> {
  const { fleet } = run;
  const request = openRootRequest(run);
  // No fault of the fleet holds up a revocation.
  const revocation = await continueRevocations(run);
  for (const line of revocation?.text.split('\n') ?? []) run.say(line);
  if (isReplacingRoot(recordsOf(fleet).leak)) {
    const lines = await continueReplacement(run);
    if (revocation === null) return lines;
    throw new PersonMustAct(finding('NOTE', '', lines), revocation);
  }
  const leakWarning = unrecordedLeakWarning(fleet);
  if (leakWarning !== null && recordsOf(fleet).isLeakReported)
    throw stoppedAt(
      'LEAK_OPEN',
      '',
      `the new machines would get a root that you have reported as leaked. Run \`${AFTER_LEAK}\`. If it has not leaked, delete ${reportedLeakFile(fleet)}`,
      AFTER_LEAK,
    );
  if (leakWarning !== null) run.say(leakWarning);
  warnOfChangedPins(run);
  await adoptRoots(run);
  await updateAdminAddresses(fleet);
  const continueRequest = async (): Promise<void> => {
    for (const line of (await request?.()) ?? []) run.say(line);
  };
  const picture = await converge(run, RULES.apply).catch(async (error: unknown) => {
    if (!(error instanceof PersonMustAct) || !error.findings.every(({ code }) => SIDE_ISSUES.includes(code)))
      throw error;
    const others = error.findings.filter((one) => one !== REPEAT);
    await continueRequest().catch((later: unknown) => {
      throw later instanceof PersonMustAct ? new PersonMustAct(...others, ...later.findings) : later;
    });
    throw error;
  });
  await continueRequest();
  if (revocation !== null) throw new PersonMustAct(revocation);
  for (const found of abandonedRequests(run, newestServed(fleet))) warn(run, { ...found, text: `${found.text}.` });
  const urls = fleet.gcp === null ? picture.replicas.map(({ url }) => url) : kmsUrlsOf(fleet);
  return [
    `The fleet matches ${fleet.path}. Applications reach it at ${urls.join(', ')}.`,
    ...whatWasNotChecked(picture),
    ...about(judge(picture), 'upkeep', 'risk').map(
      ({ text, command }) => `Warning: ${text}${command ? `. Run \`${command}\`` : ''}.`,
    ),
  ];
}

/** Comes before any machine is described, since after a theft the new machines must come from the steps after a leak. */
function warnOfChangedPins(run: Run): void {
  const { fleet } = run;
  const { leak, firstSafeEpoch } = recordsOf(fleet);
  const findings = pinFindings({
    fleet,
    machines: readMachines(fleet),
    retired: readMachines(fleet, 'retired'),
    roots: trustedRoots(fleet),
    newestServed: newestServed(fleet),
    firstSafeEpoch,
    leak,
  });
  for (const found of findings) if (found.code === 'PINS_CHANGED') warn(run, found);
}
