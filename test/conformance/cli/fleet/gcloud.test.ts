// What Google's gcloud 588 has answered when the Compute API failed, against our stand-in and the fleet's reader.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, vi } from 'vitest';
import { gcloud } from '../../../../src/cli/fleet/machines/gcp/tools.ts';
import { runProgram } from '../../../support/machine/cloud/gcloud/command-line.ts';
import { gcloudCommands } from '../../../support/machine/cloud/gcloud/commands.ts';
import { Google } from '../../../support/machine/cloud/google.ts';
import { scratch } from '../../../support/native/addon.ts';
import { captureText } from '../../../support/conformance.ts';

interface Recorded {
  readonly command: string;
  readonly api: string;
  readonly environment?: string;
  readonly status: number;
  readonly stderrBegins: string;
}

const { cases } = JSON.parse(captureText('reports-0.8/gcloud-588.json')) as { cases: Recorded[] };

describe.each(cases)(
  '$command, after $api, with $environment',
  ({ command, api, environment, status, stderrBegins }) => {
    it('ends in the stand-in as in the real program', async () => {
      const google = new Google({});
      if (api.includes('UNREACHABLE')) google.unreachableZones.add('us-central1-a');
      else google.listError = api.replace(/^\d+ /, '');
      const words = [...command.split(' '), '--quiet', '--format=json'];
      const env = Object.fromEntries(environment === undefined ? [] : [environment.split('=')]);
      const ended = await runProgram(gcloudCommands(google, null as never), words, env);
      expect([ended.status, ended.stdout, ended.stderr.slice(0, stderrBegins.length)]).toEqual([
        status,
        '[]\n',
        stderrBegins,
      ]);
    });

    it('is a failure to the fleet commands', async () => {
      const folder = await scratch();
      writeFileSync(join(folder, 'gcloud'), `#!/bin/sh\necho '[]'\necho '${stderrBegins}' >&2\nexit ${status}\n`);
      chmodSync(join(folder, 'gcloud'), 0o755);
      vi.stubEnv('PATH', folder);
      await expect(gcloud(command.split(' '))).rejects.toMatchObject({
        code: 'UNAVAILABLE',
        message: expect.stringContaining(stderrBegins),
      });
    });
  },
);
