import { expect, it } from 'vitest';
import { fetchVariables } from '../../../src/cli/run/environment.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { startAgent } from '../../support/running-agent.ts';

it('refuses a key without a variable, and a service without a Compose file', async () => {
  const { directory } = await startAgent({ compose: { runner: 'bash', docker_compose_file: '' } });
  const options = { endpoint: directory.dstackSock, key: [], keyEncoding: 'hex', sealedEnv: [] } as const;
  for (const text of ['database', 'KEY=', 'DB-KEY=database'])
    await expect(fetchVariables({ ...options, key: [text] }, () => {})).rejects.toEqual(
      refusedWith('USAGE', `--key ${text} is not VAR=name`),
    );
  await expect(fetchVariables({ ...options, service: 'web' }, () => {})).rejects.toEqual(
    refusedWith('USAGE', '--service needs an application with a Compose file'),
  );
});
