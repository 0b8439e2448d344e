import { expect, it } from 'vitest';
import type { System } from '../../../src/cli/dev/bring-up.ts';
import type { ComposeApplication } from '../../../src/cli/dev/compose-application.ts';
import { openSecrets, sealSecrets } from '../../../src/cli/dev/containers/secrets.ts';
import { project } from '../../support/cli/project.ts';
import { listening } from '../../support/cli/doctor.ts';

it('starts no containers with values that a machine would refuse', async () => {
  const p = await project({ '.env': 'PORT=http' });
  const app = (entry: string) =>
    ({ file: p.at('compose.yaml'), compose: { allowedEnvs: [entry] } }) as unknown as ComposeApplication;
  expect(await openSecrets(app('PORT: int?'))).toBeNull();
  await expect(openSecrets(app('PORT: int'))).rejects.toThrow('does not set PORT');
  await expect(sealSecrets(p.at('.env'), app('PORT: int'), {} as System, () => {})).rejects.toThrow('breaks the rule');
});

it('names a sealed file that the agent does not open', async () => {
  const p = await project({ '.sealed-env': 'for another KMS' });
  const bootSocket = await listening((_request, out) => out.writeHead(400).end('{"error":"no"}'), p.at('agent.sock'));
  const app = { file: p.at('compose.yaml'), bootSocket } as ComposeApplication;
  await expect(openSecrets(app)).rejects.toThrow('.sealed-env does not open here');
});
