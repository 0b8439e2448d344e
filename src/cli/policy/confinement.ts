// The lists that confine an entry of a policy. Where one is missing, the entry allows more, which no comparison of lines shows.
import { DEFAULT_PLATFORMS } from '../../kms/policy/file/platform-denial-reasons.ts';

const LINE = /^(apps\.\w+|kms)(?:$|\.(\w+)(?: (.*))?)/;

/** The values that a list allows; null for any. */
export type Allowed = readonly string[] | null;

/** The three lists of each entry, by names such as `apps.<id>.devices`. @param lines those of a policy's review */
export function confinementOf(lines: readonly string[]): Map<string, Allowed> {
  const entries = new Map<string, Map<string, string[]>>();
  for (const line of lines) {
    const [, entry, field = '', value] = LINE.exec(line) ?? [];
    if (entry === undefined) continue;
    const fields = entries.get(entry) ?? new Map<string, string[]>();
    const values = fields.get(field) ?? [];
    if (value !== undefined) values.push(value);
    entries.set(entry, fields.set(field, values));
  }
  const lists = new Map<string, Allowed>();
  for (const [entry, fields] of entries) {
    const [projects, devices = []] = [fields.get('gcpProjects'), fields.get('devices')];
    const unnamed = entry === 'kms' ? null : DEFAULT_PLATFORMS;
    const platforms = fields.get('platforms') ?? (projects === undefined ? unnamed : ['gcp-tdx']);
    const [anyDevice] = fields.get('allowAnyDevice') ?? [];
    lists.set(`${entry}.platforms`, platforms);
    lists.set(`${entry}.gcpProjects`, platforms?.includes('gcp-tdx') === false ? [] : (projects ?? null));
    lists.set(`${entry}.devices`, anyDevice === 'true' ? null : devices);
  }
  return lists;
}
