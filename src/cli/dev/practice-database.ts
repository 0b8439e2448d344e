// The policy of a practice fleet whose fleet.toml names a database.
import { existsSync } from 'node:fs';
import { join, relative } from 'node:path';
import { isDatabaseUrl } from '../../policy-service/database/database-url.ts';
import { readFleetFile } from '../shared/fleet-file/fleet-file.ts';
import { editPolicy } from '../policy/edit.ts';
import { readManifest } from '../shared/development/folder.ts';
import { isSame, mergeEdits, type Settings } from './merge-edits.ts';
import type { Workspace } from './workspace.ts';

/** The URL of the database that the folder's fleet.toml names; null without one. */
export function practiceDatabase({ directory }: Workspace): string | null {
  const file = join(directory, 'fleet.toml');
  const place = existsSync(file) ? readFleetFile(file).policy : null;
  return place !== null && isDatabaseUrl(place) ? place : null;
}

/**
 * Stores in the database what `generated` has changed since the policy file was last written, so call it before that
 * file is written again. As in the file, whatever the user has revoked stays revoked.
 */
export async function updateDatabase(workspace: Workspace, generated: Settings): Promise<void> {
  const { directory, paths } = workspace;
  const url = practiceDatabase(workspace);
  const base = readManifest(directory).settings[relative(directory, paths.policy)];
  if (url === null || isSame(base, generated)) return;
  await editPolicy(url, (policy) => {
    const merged = mergeEdits(base, generated, policy.get([])) as Settings;
    for (const key of Object.keys(generated))
      if (!isSame(merged[key], policy.get([key]))) policy.set([key], merged[key]);
  });
}
