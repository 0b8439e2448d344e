/**
 * The global by which `dstack dev` asks a service to start quickly. It then keeps Node's default heap, and loads libraries
 * at their first use, although that call has to wait for them.
 */
export const QUICK_START = 'dstackQuickStart';

export const startsQuickly = (): boolean => QUICK_START in globalThis;

/** An agent of `dstack dev` loads its code while its KMS starts. The global's value resolves once it may go on. */
export const turnToStart = async (): Promise<unknown> => Reflect.get(globalThis, QUICK_START);
