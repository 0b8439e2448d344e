import { applyEdits, modify } from 'jsonc-parser';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { readJson } from '../../lib/encoding/json.js';
import { FormatError } from '../../lib/errors/format-error.js';
import { policyDigest } from '../../kms/policy/file/policy-digest.js';
import { POLICY_FORMAT, STRICT_POLICY_FORMAT } from '../../kms/policy/file/policy-format.js';

type Path = readonly string[];

const isSameHex = (written: unknown, wanted: string): boolean =>
  typeof written === 'string' && written.toLowerCase().replace(/^0x/, '') === wanted;

/** The text of a policy file. Edits leave the layout of other lines alone. Every method may throw FormatError. */
export class PolicyDocument {
  #text: string;
  #json: unknown;

  constructor(text: string) {
    this.#text = text;
    this.#json = readJson(text);
    if (!isJsonObject(this.#json)) throw new FormatError('must be an object');
  }

  get text(): string {
    return this.#text;
  }

  /** The file as the most lenient KMS reads it, so that an edit misses nothing that may be allowed. */
  review() {
    const { parts, problems } = POLICY_FORMAT.understand(this.#json);
    return { parts, problems, lines: [...POLICY_FORMAT.lines(parts)] };
  }

  /** The mistakes as the policy service and a KMS under strict-2 see them. They include the problems of `review`. */
  mistakes(): readonly string[] {
    const { problems } = STRICT_POLICY_FORMAT.understand(this.#json);
    return [...new Set([...this.review().problems, ...problems])];
  }

  /** The digests under which this file may be in force. They are equal for a file without mistakes. */
  digests(): [ofService: string, ofLenientKms: string] {
    return [policyDigest(STRICT_POLICY_FORMAT.understand(this.#json).parts), policyDigest(this.review().parts)];
  }

  /** Paths of the entries of one application, however its id is spelled, or of all. */
  apps(appId?: string): Path[] {
    const apps = this.get(['apps']);
    if (apps !== undefined && !isJsonObject(apps)) throw new FormatError('must have an object at apps');
    const names = Object.keys(apps ?? {}).filter((name) => appId === undefined || isSameHex(name, appId));
    return names.map((name) => ['apps', name]);
  }

  get(path: Path): unknown {
    return path.reduce((parent, key) => (isJsonObject(parent) ? parent[key] : undefined), this.#json);
  }

  /** @param value undefined removes the field */
  set(path: Path, value: unknown): void {
    const parent = this.get(path.slice(0, -1));
    if (parent !== undefined && !isJsonObject(parent))
      throw new FormatError(`must have an object at ${path.slice(0, -1).join('.')}`);
    const indent = /^[ \t]+(?=")/m.exec(this.#text)?.[0] ?? '  ';
    const formattingOptions = { insertSpaces: !indent.includes('\t'), tabSize: indent.length };
    this.#text = applyEdits(this.#text, modify(this.#text, [...path], value, { formattingOptions }));
    this.#json = JSON.parse(this.#text);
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
    const list = this.get(path);
    if (!Array.isArray(list)) return false;
    const kept = list.filter((item) => hash !== undefined && !isSameHex(item, hash));
    if (kept.length < list.length) this.set(path, kept);
    return kept.length < list.length;
  }
}
