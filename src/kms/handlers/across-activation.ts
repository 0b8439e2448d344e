import { PolicyError } from '../../lib/errors/policy-error.ts';
import type { MethodBinding } from '../../http/method.ts';

/**
 * Hides the activation of a root from callers. The returned function takes the methods of each new set of roots. A call
 * that the policy stops because its root has just been retired has released nothing, and runs again with the newest set.
 */
export function acrossActivation(): (bindings: readonly MethodBinding[]) => readonly MethodBinding[] {
  let newest: readonly MethodBinding[] = [];
  return (bindings) => {
    newest = bindings;
    return bindings.map((binding) => ({
      ...binding,
      async handler(request, context) {
        try {
          return await binding.handler(request, context);
        } catch (error) {
          const successor = newest.find(({ method }) => method === binding.method) ?? binding;
          if (successor === binding || !isOtherRoot(error)) throw error;
          return successor.handler(request, context);
        }
      },
    }));
  };
}

/** The same for methods that look up the newest set themselves, with `current`. */
export function retriedAfterActivation(binding: MethodBinding, current: () => object): MethodBinding {
  return {
    ...binding,
    handler: (request, context) => againAfterActivation(current, async () => binding.handler(request, context)),
  };
}

/** The same for any work. */
export async function againAfterActivation<T>(current: () => object, work: () => Promise<T>): Promise<T> {
  const before = current();
  try {
    return await work();
  } catch (error) {
    if (current() === before || !isOtherRoot(error)) throw error;
    return work();
  }
}

function isOtherRoot(error: unknown): boolean {
  if (error instanceof PolicyError && error.code === 'EPOCH_NOT_HELD') return true;
  return error instanceof Error && isOtherRoot(error.cause);
}
