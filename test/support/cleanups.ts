/** Run after the test, the last one first. */
export const cleanups: (() => Promise<void> | void)[] = [];
