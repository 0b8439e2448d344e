import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Which build is running. `version` has no leading `v`; `rev` is `git:<20 hex>` or `unknown`. */
export interface BuildVersion {
  readonly version: string;
  readonly rev: string;
}

/** Version from the nearest package.json above this file, revision from the file that the build writes. */
export function buildVersion(): BuildVersion {
  const folder = packageFolder();
  const { version } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { readonly version: string };
  const revision = join(folder, 'dist', 'src', 'app', 'revision');
  return {
    version,
    rev: existsSync(revision) ? `git:${readFileSync(revision, 'utf8').slice(0, 20)}` : 'unknown',
  };
}

/** The path of this file, or of the bundle that has it. An application's bundle in CommonJS has no `import.meta`. */
export function ownFile(): string {
  return import.meta.url ? fileURLToPath(import.meta.url) : __filename;
}

/** The folder of the nearest package.json above this file. */
export function packageFolder(): string {
  let folder = dirname(ownFile());
  while (!existsSync(join(folder, 'package.json')) && dirname(folder) !== folder) folder = dirname(folder);
  return folder;
}

/** Value of `X-App-Version` (notes/prpc.md section 10). */
export function appVersionHeader({ version, rev }: BuildVersion): string {
  return `v${version} (${rev})`;
}
