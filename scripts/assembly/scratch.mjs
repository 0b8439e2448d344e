// @ts-check
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A temporary folder, which goes when the process exits. */
export function scratchFolder() {
  const folder = mkdtempSync(join(tmpdir(), 'dstack-build-'));
  process.on('exit', () => {
    // buildah leaves read-only folders, which only root could empty.
    spawnSync('chmod', ['-R', 'u+w', folder]);
    rmSync(folder, { recursive: true, force: true });
  });
  return folder;
}
