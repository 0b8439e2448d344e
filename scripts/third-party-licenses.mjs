import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The licences of the packages that modules come from, which must go with every copy of them.
 * @param modules paths of files; those outside node_modules are ignored
 */
export function licensesOf(modules) {
  const packages = Map.groupBy(modules, (path) => /.*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0]);
  packages.delete(undefined);
  return [...packages.keys()]
    .sort()
    .map((folder) => `${folder.replace(/.*node_modules\//, '')}\n\n${licenseOf(folder, packages.get(folder))}`)
    .join('\n\n');
}

/** The licence file of a package, or else that section of its README, or the notices that its modules begin with. */
function licenseOf(folder, modules) {
  const file = readdirSync(folder).find((name) => /^licen[cs]e(\.|$)/i.test(name));
  if (file !== undefined) return readFileSync(join(folder, file), 'utf8');
  const readme = join(folder, 'README.md');
  const section = existsSync(readme) && /^#+ licen[cs]e\n([^#]+)/im.exec(readFileSync(readme, 'utf8'))?.[1];
  if (section && section.includes('Permission is hereby granted')) return section.trim();
  const notices = modules.map((path) => /^(?:\/\/.*\n)+/.exec(readFileSync(path, 'utf8'))?.[0] ?? '');
  const text = [...new Set(notices)].sort().join('\n').trim();
  if (!text.includes('Copyright')) throw new Error(`${folder} has neither a licence file nor notices`);
  return text;
}
