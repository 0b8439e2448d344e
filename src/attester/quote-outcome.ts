/** How an operation of the device ended. */
export type Outcome<T> = { readonly ok: true; readonly value: T } | { readonly ok: false; readonly error: unknown };

/** Never rejects. */
export async function outcomeOf<T>(task: () => Promise<T>): Promise<Outcome<T>> {
  try {
    return { ok: true, value: await task() };
  } catch (error) {
    return { ok: false, error };
  }
}

/** A caller waiting for the outcome. */
export interface Awaiting {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** The first caller gets the device's answer itself, the others get copies. */
export function settle(callers: ReadonlySet<Awaiting>, outcome: Outcome<unknown>): void {
  let first = true;
  for (const caller of callers) {
    if (outcome.ok) caller.resolve(first ? outcome.value : copyOf(outcome.value));
    else caller.reject(outcome.error);
    first = false;
  }
}

/** Copies byte arrays, lists and plain objects, which is all that evidence consists of besides immutable values. */
function copyOf(value: unknown): unknown {
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  if (Array.isArray(value)) return value.map(copyOf);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, copyOf(member)]));
}
