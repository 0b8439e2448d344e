// Where an application cannot stay on its root, it follows an activation only with a version that pins the new one.
import { finding, PersonMustAct } from '../finding.js';
import { appFolder, readApps, type Version } from '../folder/apps.js';
import { readPolicy } from '../policy/change-policy.js';
import type { Run } from '../run.js';

/** @throws PersonMustAct while a named application has a version now, and would have none for this root epoch */
export async function demandNextVersions(run: Run, epoch: number): Promise<void> {
  const { fleet, withoutApps = [] } = run;
  const isNext = ({ rootEpoch, request }: Version): boolean => rootEpoch === epoch && request?.to === 'allow';
  const lacking = [...readApps(fleet)].filter(
    ([, { id, versions }]) => !withoutApps.includes(id) && !versions.some(isNext),
  );
  const view = lacking.length === 0 ? null : await readPolicy(run, true);
  if (view === null || view.canStay || view.roots?.current === epoch) return;
  const findings = lacking
    .filter(([, { id }]) => view.versions.get(id)?.length)
    .map(([name, { id }]) => {
      // An enclave's agent asks for the root of its pin, which an open epoch still serves.
      const isEnclave = fleet.apps.some((one) => one.name === name && one.kind === 'enclave');
      const effect = isEnclave ? 'would go on with the keys of the earlier root' : 'could not boot';
      const step = isEnclave ? `Build it again from ${appFolder(fleet, name)}, and run` : 'Run';
      const command = `dstack fleet allow ${name}`;
      const text = `Waiting for you: ${name} ${effect} after the activation, since no version of it pins root epoch ${epoch}. ${step} \`${command}\`, or add --without ${name}.`;
      return finding('APPLICATIONS_STRANDED', id, text, command);
    });
  if (findings.length > 0) throw new PersonMustAct(...findings);
}
