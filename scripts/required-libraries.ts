// Which C and C++ libraries a built folder needs. That depends on the machine that linked it, so no document can say.
import { execFileSync } from 'node:child_process';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** The newest symbol versions that the programs and addons below `folder` refer to, as a sentence. */
export function requiredLibraries(folder: string): string {
  const binaries = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((path) => /\.(node|so\.\d+)$/.test(path) || (statSync(path).mode & 0o111) !== 0);
  const headers = execFileSync('objdump', ['--private-headers', ...binaries], { encoding: 'utf8' });
  const newest = (library: string): string | undefined =>
    headers
      .match(new RegExp(`(?<= ${library}_)[0-9.]+`, 'g'))
      ?.toSorted(new Intl.Collator('en', { numeric: true }).compare)
      .at(-1);
  return `needs glibc ${newest('GLIBC')} or newer, and libstdc++ with GLIBCXX_${newest('GLIBCXX')}`;
}
