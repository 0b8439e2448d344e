import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { expect, it, onTestFinished, vi } from 'vitest';
import { LogDestination } from '../../src/daemon/log-destination.ts';
import { descriptorOutput } from '../../src/daemon/standard-error.ts';

it('a record that cannot be written is not reported as recorded', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'performance'] });
  const readOnly = openSync(devNull, 'r');
  onTestFinished(() => {
    vi.useRealTimers();
    closeSync(readOnly);
  });
  const destination = new LogDestination(descriptorOutput(readOnly));
  destination.record('a key was released\n');
  const recorded = destination.recorded();
  vi.advanceTimersByTime(2001);
  await expect(recorded).rejects.toThrow('standard error takes no more lines');
});
