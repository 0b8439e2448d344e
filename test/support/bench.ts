import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect } from 'vitest';

export const CHECKOUT = fileURLToPath(new URL('../../', import.meta.url));
const ROW = /^(\S.*?) +(\d+\.\d+) {2}(within|ABOVE) ([\d.]+)/gm;

/**
 * Runs the benchmark, whose figures may be anything, and checks that its verdicts and its exit status follow from them.
 * @returns its output, and the bounds by the names of their rows
 */
export async function bench(...args: string[]): Promise<{ stdout: string; bounds: Record<string, number> }> {
  const { status, stdout, stderr } = await new Promise<{ status: unknown; stdout: string; stderr: string }>(
    (resolve) => {
      execFile(process.execPath, ['dist/bench/run.js', ...args], { cwd: CHECKOUT }, (error, out, err) =>
        resolve({ status: error?.code ?? 0, stdout: out, stderr: err }),
      );
    },
  );
  expect(stderr).toBe('');
  expect(stdout).not.toMatch(/NaN|Infinity/);
  const rows = [...stdout.matchAll(ROW)].map(([, name = '', value, verdict, bound]) => ({
    name,
    value: Number(value),
    verdict,
    bound: Number(bound),
  }));
  // A figure that is rounded to its bound can have either verdict.
  for (const { name, value, verdict, bound } of rows)
    if (value !== bound) expect(verdict, name).toBe(value < bound ? 'within' : 'ABOVE');
  expect(status).toBe(/ABOVE|BELOW/.test(stdout) ? 1 : 0);
  return { stdout, bounds: Object.fromEntries(rows.map(({ name, bound }) => [name, bound])) };
}
