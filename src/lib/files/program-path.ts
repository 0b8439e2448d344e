import { existsSync } from 'node:fs';
import { basename, dirname, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * The file of a program or worker, in the form of the module that starts it: a source, a compiled file or a bundle.
 * @param path of its compiled file, from that module. All bundles are in one directory.
 */
export function programPath(moduleUrl: string, path: string): string {
  const module = fileURLToPath(moduleUrl);
  if (extname(module) === '.ts') return join(dirname(module), path.replace(/\.js$/, '.ts'));
  const bundle = join(dirname(module), basename(path));
  return existsSync(bundle) ? bundle : join(dirname(module), path);
}
