export const PROJECT_ID = 'ours';

export function checkName(name: string): void {
  if (!/^[a-z]([-a-z\d]{0,61}[a-z\d])?$/.test(name)) throw new Error(`'${name}' is no valid name`);
}

/** Upstream's `dstack-cloud` looks for the last three words. */
export const notFound = (kind: string, name: string): Error => new Error(`The ${kind} '${name}' was not found`);

/** The resources of one kind in the project. */
export class Resources<T> {
  readonly #kind: string;
  readonly #byName = new Map<string, T>();

  constructor(kind: string) {
    this.#kind = kind;
  }

  has(name: string): boolean {
    return this.#byName.has(name);
  }

  get(name: string): T {
    const found = this.#byName.get(name);
    if (found === undefined) throw notFound(this.#kind, name);
    return found;
  }

  /** In the order of their names. */
  all(): T[] {
    return [...this.#byName.keys()].sort().map((name) => this.get(name));
  }

  checkNew(name: string): void {
    checkName(name);
    if (this.has(name)) throw new Error(`The ${this.#kind} '${name}' already exists`);
  }

  add(name: string, resource: T): T {
    this.checkNew(name);
    return this.set(name, resource);
  }

  set(name: string, resource: T): T {
    this.#byName.set(name, resource);
    return resource;
  }

  delete(name: string): void {
    if (!this.#byName.delete(name)) throw notFound(this.#kind, name);
  }
}
