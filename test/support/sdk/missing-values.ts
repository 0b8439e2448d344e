import { expect, vi } from 'vitest';

const code = 'DSTACK_MISSING_VALUE';

/**
 * Expects that the call warns and names a line of a test, and that it fails each time once the warning is an error.
 * Each line warns once in a process, so give each call a line of its own.
 * @returns the result of the call that warned
 */
export async function expectMissingValue<T>(named: string, call: () => Promise<T>): Promise<T> {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  const result = await call();
  const message = expect.stringMatching(new RegExp(`${named}.*\\(at .*\\.test\\.ts:\\d+:\\d+\\)$`));
  expect(warn.mock.calls, String(call)).toEqual([[message, { code }]]);
  warn.mockRestore();
  vi.stubEnv(code, 'error');
  await expect(call()).rejects.toMatchObject({ name: 'TypeError', code });
  await expect(call()).rejects.toMatchObject({ name: 'TypeError', code });
  vi.stubEnv(code, 'warn');
  return result;
}

/** Expects that the call succeeds although the warning is an error. */
export async function expectQuiet<T>(call: () => Promise<T>): Promise<T> {
  vi.stubEnv(code, 'error');
  const result = await call();
  vi.stubEnv(code, 'warn');
  return result;
}
