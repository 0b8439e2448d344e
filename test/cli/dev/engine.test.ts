import { chmodSync } from 'node:fs';
import { delimiter } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { docker } from '../../../src/cli/dev/containers/engine.ts';
import { project } from '../../support/cli/project.ts';

/** Runs a script as `docker`, and aborts it at its first line. */
async function aborted(script: string): Promise<{ lines: string[]; ended: Promise<unknown> }> {
  const { at, folder } = await project({ docker: `#!/bin/sh\n${script}\n` });
  chmodSync(at('docker'), 0o755);
  vi.stubEnv('PATH', `${folder}${delimiter}${process.env['PATH']}`);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const controller = new AbortController();
  const lines: string[] = [];
  const call = { signal: controller.signal, onLine: (line: string) => void lines.push(line) };
  const ended = docker([], call).catch((error: unknown) => error);
  await vi.waitFor(() => void expect(lines).toContain('started'), 30_000);
  controller.abort('stopped');
  return { lines, ended };
}

it('an aborted command may clean up, and gets no signal after its end', async () => {
  const { lines, ended } = await aborted(`trap 'echo clean; exit' TERM; echo started; while :; do sleep 0.1; done`);
  expect([await ended, lines.includes('clean')]).toEqual(['stopped', true]);
  const kill = vi.spyOn(process, 'kill');
  vi.advanceTimersByTime(5_000);
  expect(kill).not.toHaveBeenCalled();
});

it.each([
  ['docker and its plugin ignore SIGTERM', `trap '' TERM; echo started; sleep 1000`],
  ['its plugin outlives it', `(trap '' TERM; echo started; sleep 1000) &`],
])('an aborted command ends although %s', async (_case, script) => {
  const { ended } = await aborted(script);
  vi.advanceTimersByTime(5_000);
  expect(await ended).toBe('stopped');
});
