/**
 * `compute` with a memory: the result for an object is kept as long as the object itself, and shared, so do not modify
 * it. Nothing is kept when `compute` throws.
 */
export function perObject<K extends object, V extends object | string>(compute: (object: K) => V): (object: K) => V {
  const known = new WeakMap<K, V>();
  return (object) => {
    let value = known.get(object);
    if (value === undefined) {
      value = compute(object);
      known.set(object, value);
    }
    return value;
  };
}
