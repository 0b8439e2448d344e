// A command can end between its edit of a store and the record of that edit. Its request must not be carried out again
// later, since somebody may have revoked the version meanwhile.
import { sha256 } from '../../../lib/crypto/sha256.js';
import { hex } from '../../../lib/encoding/hex.js';
import type { PolicyDocument } from '../../policy/document.js';
import { pastOfApp, readPast } from '../../policy/past.js';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.js';
import { stoppedAt } from '../finding.js';
import { readApps, saveApps } from '../folder/apps.js';
import type { Edit, EditOf } from '../policy/change.js';
import type { Run } from '../run.js';
import { recordAppEdits } from './requests.js';
import { versionName } from './version-name.js';

/**
 * Records, before an edit of `policy`, that the versions which it adds are being tried.
 * @throws Stopped for a version that an earlier try may have allowed. Its request is then dropped.
 */
export async function recordTries(run: Run, policy: PolicyDocument, edits: readonly Edit[]): Promise<void> {
  const { fleet, againVersions = [] } = run;
  const added = edits
    .filter((edit) => edit.kind === 'allow-version')
    .filter(
      ({ appId, composeHash }) => !policy.apps(appId).some((at) => policy.lists([...at, 'composeHashes'], composeHash)),
    );
  if (added.length === 0) return;
  const [apps, triedOn] = [new Map(readApps(fleet)), hex(sha256(policy.text))];
  for (const edit of added) {
    const app = apps.get(edit.name);
    const version = app?.versions.find(({ composeHash }) => composeHash === edit.composeHash);
    if (app === undefined || !version?.request) continue;
    const [label, earlier] = [versionName(edit.name, edit), version.request.triedOn];
    if (earlier !== undefined && !againVersions.includes(label) && (await mayHaveHad(fleet, policy, edit, earlier))) {
      await recordAppEdits(fleet, [{ ...edit, kind: 'remove-version' }], new Map());
      throw stoppedAt('VERSION_REVOKED', edit.name, [
        `An interrupted command may have allowed ${label}, and the policy lacks it now, so it counts as revoked.`,
        `If you want it, run \`dstack fleet allow ${edit.name} --again ${label}\`. Otherwise repeat this command.`,
      ]);
    }
    const tried = { ...version, request: { ...version.request, triedOn } };
    apps.set(edit.name, { ...app, versions: app.versions.with(app.versions.indexOf(version), tried) });
  }
  await saveApps(fleet, apps);
}

/** A file has no history. Only an unchanged revision shows that the earlier try wrote nothing. */
async function mayHaveHad(
  fleet: FleetFile,
  policy: PolicyDocument,
  { appId, composeHash }: EditOf<'allow-version'>,
  triedOn: string,
): Promise<boolean> {
  if (hasDatabase(fleet)) return pastOfApp(await readPast(fleet.policy), appId).versions.has(composeHash);
  return policy.number === 0 || hex(sha256(policy.text)) !== triedOn;
}
