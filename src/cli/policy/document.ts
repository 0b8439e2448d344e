import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import { mayDescendFrom } from '../../kms/policy/file/lineage.ts';
import { policyDigest } from '../../kms/policy/file/policy-digest.ts';
import { partsOfExcerpt, POLICY_FORMAT, type PolicyParts } from '../../kms/policy/file/policy-format.ts';
import { goesBack, type Revision, revisionNumber, revisionOf } from '../../kms/authorization/revision.ts';
import { editedText, type Path } from './edited-text.ts';

const plainHex = (text: string): string => text.toLowerCase().replace(/^0x/, '');
const isSameHex = (written: unknown, wanted: string): boolean =>
  typeof written === 'string' && plainHex(written) === wanted;

interface Review {
  readonly parts: PolicyParts;
  readonly problems: readonly string[];
  /** Each use makes them anew. */
  readonly lines: readonly string[];
}

/** A database has no revision. */
export class NoPolicyYet extends CommandError {}

/** The text of a policy. Edits leave the layout of other lines alone. Every method may throw FormatError. */
export class PolicyDocument {
  readonly #json: Record<string, unknown>;
  readonly #follows: ((earlier: Revision) => boolean) | undefined;
  #text: string;
  /** The changes that `#text` lacks. */
  readonly #unwritten = new Map<string, Path>();
  /** Readings of the present content. */
  #read: { review?: Review | undefined; revision?: Revision } = {};
  /** The names in `apps`, by application id. */
  #names: Map<string, string[]> | undefined;

  /** @param follows for a policy in a database: true if it descends from that revision */
  constructor(text: string, follows?: (earlier: Revision) => boolean) {
    const json = readJson(text);
    if (!isJsonObject(json)) throw new FormatError('must be an object');
    this.#text = text;
    this.#json = json;
    this.#follows = follows;
  }

  get text(): string {
    if (this.#unwritten.size === 0) return this.#text;
    const changes = [...this.#unwritten.values()].map((path) => ({ path, value: this.get(path) }));
    this.#unwritten.clear();
    return (this.#text = editedText(this.#text, changes, this.#json));
  }

  /** Of its revision; 0 without one. */
  get number(): number {
    return revisionNumber.safeParse(this.#json['revision']).data ?? 0;
  }

  get revision(): Revision {
    return (this.#read.revision ??= revisionOf(this.#json));
  }

  /** True if a KMS that has seen that revision accepts this policy. */
  follows(seen: Revision): boolean {
    if (goesBack(seen, this.revision)) return false;
    return seen.number === this.number || (mayDescendFrom(this.#json)(seen) && (this.#follows?.(seen) ?? true));
  }

  review(): Review {
    if (this.#read.review !== undefined) return this.#read.review;
    const { parts, problems } = POLICY_FORMAT.understand(this.#json);
    return (this.#read.review = {
      parts,
      problems,
      get lines() {
        return [...POLICY_FORMAT.lines(parts)];
      },
    });
  }

  /** The parts as `review` has them, but with only that application or none. The other entries cost nothing. */
  excerpt(appId?: string): PolicyParts {
    const entries = appId === undefined ? [] : this.apps(appId).map((path) => [path[1], this.get(path)]);
    return partsOfExcerpt({ ...this.#json, apps: Object.fromEntries(entries) });
  }

  get digest(): string {
    return policyDigest(this.review().parts);
  }

  /** Paths of the entries of one application, however its id is spelled, or of all. */
  apps(appId?: string): Path[] {
    const apps = this.get(['apps']);
    if (apps !== undefined && !isJsonObject(apps)) throw new FormatError('must have an object at apps');
    if (appId === undefined) return Object.keys(apps ?? {}).map((name) => ['apps', name]);
    this.#names ??= Map.groupBy(Object.keys(apps ?? {}), plainHex);
    return (this.#names.get(appId) ?? []).map((name) => ['apps', name]);
  }

  get(path: Path): unknown {
    return path.reduce<unknown>((parent, key) => (isJsonObject(parent) ? parent[key] : undefined), this.#json);
  }

  /** @param value undefined removes the field */
  set(path: Path, value: unknown): void {
    this.#updateNames(path);
    let parent = this.#json;
    for (const [at, key] of path.slice(0, -1).entries()) {
      const child = parent[key] === undefined ? (parent[key] = {}) : parent[key];
      if (!isJsonObject(child)) throw new FormatError(`must have an object at ${path.slice(0, at + 1).join('.')}`);
      // The reader of the policy knows an entry by its object, so a changed entry is a new one.
      parent = at === 0 ? child : (parent[key] = { ...child });
    }
    const name = String(path.at(-1));
    if (value === undefined) delete parent[name];
    else parent[name] = structuredClone(value);
    this.#unwritten.set(JSON.stringify(path), path);
    this.#read = this.#isReviewKept(path) ? { review: this.#read.review } : {};
  }

  lists(path: Path, hash: string): boolean {
    const list = this.get(path);
    return Array.isArray(list) && list.some((item) => isSameHex(item, hash));
  }

  add(path: Path, hash: string): void {
    const list = this.get(path) ?? [];
    if (!Array.isArray(list)) throw new FormatError(`must have a list at ${path.join('.')}`);
    if (!this.lists(path, hash)) this.set(path, [...list, hash]);
  }

  /** Removes a hash, or all of them. False if there was none. */
  remove(path: Path, hash?: string): boolean {
    return this.#removeWhere(path, (item) => hash === undefined || isSameHex(item, hash));
  }

  removeAll(path: Path, hashes: ReadonlySet<string>): void {
    this.#removeWhere(path, (item) => typeof item === 'string' && hashes.has(plainHex(item)));
  }

  /** While these two members are well-formed, nothing in a review depends on them. Otherwise it has no `apps`. */
  #isReviewKept([top]: Path): boolean {
    if (top !== 'revision' && top !== 'lineage') return false;
    return Boolean(this.#read.review?.parts.apps) && this.excerpt().apps !== null;
  }

  /** Comes before a value is set at that path. */
  #updateNames([top, name, field]: Path): void {
    if (top !== 'apps') return;
    if (name === undefined || field === undefined) this.#names = undefined;
    else if (this.get([top, name]) === undefined)
      this.#names?.set(plainHex(name), [...(this.#names.get(plainHex(name)) ?? []), name]);
  }

  #removeWhere(path: Path, isUnwanted: (item: unknown) => boolean): boolean {
    const list = this.get(path);
    if (!Array.isArray(list)) return false;
    const kept = list.filter((item) => !isUnwanted(item));
    if (kept.length < list.length) this.set(path, kept);
    return kept.length < list.length;
  }
}
