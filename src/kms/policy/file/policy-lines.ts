// The settings of a policy as lines, from which its digest and the lists of changes are made.

/**
 * Yields one line for each list element and for each other value that is set. The policy digest is made of these lines, so
 * an empty value gets a line unless leaving the field out means the same.
 * @param defaults what the schema gives for fields that are left out
 */
export function* linesOf(prefix: string, rules: object, defaults: Readonly<Record<string, unknown>>): Iterable<string> {
  const textOf = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value));
  for (const [key, value] of Object.entries(rules) as [string, unknown][]) {
    if (value === null || value === undefined) continue;
    if (Array.isArray(value)) {
      if (!Array.isArray(defaults[key])) yield `${prefix}${key}`;
      for (const element of value) yield `${prefix}${key} ${textOf(element)}`;
      continue;
    }
    const isEmptyByDefault = !value && value === defaults[key];
    if (!isEmptyByDefault) yield `${prefix}${key} ${textOf(value)}`;
  }
}

/** Leaves out each application for which `other` has the very same entry, and so the same lines. */
export function withoutSharedEntries<Parts extends { readonly apps: ReadonlyMap<string, unknown> | null }>(
  parts: Parts,
  other: Parts,
): Parts {
  const own = parts.apps?.entries().filter(([id, entry]) => other.apps?.get(id) !== entry);
  return own === undefined ? parts : { ...parts, apps: new Map(own) };
}
