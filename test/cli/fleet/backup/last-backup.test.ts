import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import type { FleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { lastBackup } from '../../../../src/cli/fleet/folder/backups.ts';
import { rootsInLastBackup } from '../../../../src/cli/fleet/backup/last-backup.ts';
import { temporaryFolder } from '../../../support/images/small-image.ts';

it('counts a backup of release 0.4, but not without its record of served epochs', () => {
  const folder = temporaryFolder();
  execFileSync('tar', ['-xzf', 'test/vectors/releases/0.4.0/stored.tar.gz', '-C', folder, './replicated/backups']);
  const fleet = { directory: `${folder}/replicated`, config: { backup: null } } as FleetFile;
  expect(rootsInLastBackup(fleet)).toHaveLength(3);
  const file = String(lastBackup(fleet));
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), served: undefined }));
  expect(rootsInLastBackup(fleet)).toEqual([]);
});

it('reads a renamed backup, but takes a dated one for the last', () => {
  const fleet = { directory: temporaryFolder() } as FleetFile;
  for (const name of ['old', '2026-01-02T030405.000Z-root-0']) {
    const folder = `${fleet.directory}/backups/${name}`;
    mkdirSync(folder, { recursive: true });
    writeFileSync(`${folder}/backup.json`, '');
    expect(lastBackup(fleet)).toBe(`${folder}/backup.json`);
  }
});
