import { perObject } from '../../../lib/async/per-object.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';

/** Entries of a policy file by application id; a text stands for a malformed one. */
type Apps = ReadonlyMap<string, { readonly identityNames: readonly string[] } | string>;

/** For each set of entries, the texts in the malformed ones, by application id. */
const doubtful = perObject<Apps, Map<string, readonly string[]>>(() => new Map());

/**
 * Lets an entry that could not be read go on contesting names, since a problem in it must not give a name to another
 * application. Every text in it counts: the problem may be in the key `identityNames` itself.
 */
export function noteMalformedEntry(apps: Apps, id: string, json: unknown): void {
  const texts = (isJsonObject(json) ? Object.values(json) : [json]).flat().filter((value) => typeof value === 'string');
  doubtful(apps).set(id, [...(doubtful(apps).get(id) ?? []), ...texts.map((text) => text.trim().toLowerCase())]);
}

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
  for (const [id, texts] of doubtful(apps)) for (const text of new Set(texts)) byName.get(text)?.push(id);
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
