import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** The paths that `npm pack` takes from a folder, without building anything. */
export async function packedFiles(cwd: string): Promise<string[]> {
  const args = ['pack', '--dry-run', '--ignore-scripts', '--json', '--loglevel=error'];
  const { stdout } = await promisify(execFile)('npm', args, { cwd, maxBuffer: 1 << 26 });
  const packages = Object.values(JSON.parse(stdout) as Record<string, { files: { path: string }[] }>);
  return packages.flatMap(({ files }) => files.map(({ path }) => path)).toSorted();
}

/** True for a path in the folders that packing builds anew. */
export const isBuilt = (path: string): boolean => /^\/?(dist|prebuilds|sdk\/typescript\/dist)(\/|$)/.test(path);
