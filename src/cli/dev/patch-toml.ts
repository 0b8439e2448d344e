import { parse, stringify } from 'smol-toml';
import { isTable } from '../../lib/config/merge.js';
import { isSame, type Settings, valueAt } from './merge-edits.js';

/**
 * Makes TOML hold `wanted` by changing only the lines of the values that differ, so that comments and layout stay.
 * @returns null unless each of them is a `key = value` line below its `[table]`
 */
export function patchToml(text: string, wanted: Settings): string | null {
  const lines = text.split(/\r?\n/);
  try {
    patchTable(lines, [], parse(text), wanted);
    const patched = lines.join(text.includes('\r\n') ? '\r\n' : '\n');
    return isSame(parse(patched), wanted) ? patched : null;
  } catch {
    return null;
  }
}

function patchTable(lines: string[], path: readonly string[], found: unknown, wanted: Settings): void {
  for (const key of Object.keys({ ...(isTable(found) ? found : {}), ...wanted })) {
    const [before, after] = [valueAt(found, [key]), wanted[key]];
    if (isTable(after)) patchTable(lines, [...path, key], before, after);
    else if (!isSame(before, after)) setLine(lines, `[${path.join('.')}]`, key, after);
  }
}

function setLine(lines: string[], header: string, key: string, value: unknown): void {
  const assignment = value === undefined ? '' : stringify({ [key]: value }).trim();
  const start = lines.findIndex((line) => line.trim().startsWith(header));
  if (start === -1) return void lines.push(header, assignment, '');
  for (const [at, line] of [...lines.entries()].slice(start + 1)) {
    if (line.trim().startsWith('[')) break;
    if (line.split('=')[0]?.trim() !== key) continue;
    const comment = /^(?:"(?:[^"\\]|\\.)*"|'[^']*'|[^"'#])*(#.*)$/.exec(line)?.[1] ?? '';
    const changed = `${assignment} ${comment}`.trim();
    return void lines.splice(at, 1, ...(changed === '' ? [] : [changed]));
  }
  lines.splice(start + 1, 0, assignment);
}
