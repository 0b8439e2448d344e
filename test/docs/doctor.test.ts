import { expect, it, onTestFinished } from 'vitest';
import { DSTACK } from '../support/bin/command.js';
import { dstack } from '../support/bin/run-dstack.js';
import { PLATFORMS } from '../support/cli/machines.js';
import { scratch } from '../support/native/addon.js';
import { follow } from '../support/page.js';
import { sparePort } from '../../src/cli/dev/free-port.js';
import { sampleOf } from '../support/sample.js';

it('examines a development system, and writes a report that verifies', async () => {
  const [folder, port] = [await scratch(), await sparePort()];
  const started = `dstack dev --kms-port ${port} --agent-port 0`;
  // The output names the command too, and must stay as it is.
  const own = { 'dstack dev': started, [`${started}\``]: 'dstack dev`', ':12001': `:${port}` };
  onTestFinished(await follow('docs/guides/doctor.md', { folder, env: { HOME: folder }, own }));
}, 180_000);

const OTHER_PLATFORMS = PLATFORMS.filter((name) => name !== 'tdx');

it.each(sampleOf('doctor', OTHER_PLATFORMS, 1))(
  'finds nothing to mend in one on %s',
  async (platform) => {
    const { status, stdout } = await dstack([
      'dev',
      '--platform',
      platform,
      '--',
      process.execPath,
      DSTACK,
      'doctor',
      '--json',
    ]);
    const { ok, checks } = JSON.parse(stdout.toString()) as {
      ok: boolean;
      checks: { subject: string; status: string }[];
    };
    const unchecked = checks.filter((check) => check.status === 'not checked').map(({ subject }) => subject);
    expect([status, ok, unchecked]).toEqual([0, true, ['devices']]);
  },
  180_000,
);
