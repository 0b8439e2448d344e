import { perObject } from '../../cache/per-object.js';

/** Entries of a policy file by application id; a text stands for a malformed one. */
type Apps = ReadonlyMap<string, { readonly identityNames: readonly string[] } | string>;

const claimants = perObject((apps: Apps) => {
  const byName = new Map<string, string[]>();
  for (const [id, entry] of apps) {
    if (typeof entry === 'string') continue;
    for (const name of entry.identityNames) {
      const ids = byName.get(name) ?? [];
      ids.push(id);
      byName.set(name, ids);
    }
  }
  return byName;
});

/** A name that several applications list identifies none of them. They keep their keys and their other names. */
export function uncontestedNames(apps: Apps, names: readonly string[]): readonly string[] {
  return names.filter((name) => claimants(apps).get(name)?.length === 1);
}

export function* contestedNameProblems(apps: Apps): Iterable<string> {
  for (const [name, [first, ...others]] of claimants(apps))
    for (const id of others) yield `apps.${id}.identityNames: ${name} is also listed for ${first}, so neither gets it`;
}
