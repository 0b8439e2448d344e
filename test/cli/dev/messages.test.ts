import { expect, onTestFinished, test, vi } from 'vitest';
import { freePort } from '../../../src/cli/dev/free-port.js';
import { progressOn } from '../../../src/cli/dev/progress.js';
import { serve } from '../../support/chromium.js';

test.each([
  ['/clone/scripts/start.mjs', ['--onboard'], '`npm start -- --onboard --kms-port 0 --agent-port 0`'],
  ['/bin/dstack', ['--kms-port', '1', '--dir', 'a b'], "`dstack dev --dir 'a b' --kms-port 0 --agent-port 0`"],
  ['/bin/dstack', ['--', 'login', 'secret'], /take free ports with --kms-port 0 --agent-port 0$/],
])('for a taken port, %s %j is told its own command', async (script, options, advice) => {
  const [{ origin, close }, { argv }] = [await serve({}), process];
  onTestFinished(() => {
    process.argv = argv;
    close();
  });
  process.argv = ['node', script, 'dev', ...options];
  await expect(freePort(Number(new URL(origin).port))).rejects.toThrow(advice);
});

test.each([
  [true, 'starting …\nstill working …\nstill working …\nwaiting for you …\nready\n'],
  [false, 'starting …\nwaiting for you …\nready\n'],
])('a slow start shows that it goes on, on a terminal only (%s)', (isTTY, expected) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  let text = '';
  const { say, started } = progressOn({ isTTY, write: (more) => (text += more) });
  for (const line of ['starting …', 'waiting for you …', 'ready']) {
    if (line === 'ready') started();
    say(line);
    vi.advanceTimersByTime(7_000);
  }
  expect(text).toBe(expected);
});
