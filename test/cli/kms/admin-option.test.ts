// Every command that takes --admin, against real listeners.
import { execFile } from 'node:child_process';
import { expect, it, vi } from 'vitest';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { startService } from '../../support/bin/service.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { startAgent } from '../../support/running-agent.ts';
import { eitherCall } from '../../support/kms/either-call.ts';

vi.setConfig({ testTimeout: 120_000 });

const TOKEN = 'a-token-of-more-than-twenty-characters';
const NOT_ADMIN = 'is not the admin port';

function run(words: string, token: string, cwd: string): Promise<[status: unknown, output: string]> {
  const env = { ...process.env, DSTACK_KMS_ADMIN_TOKEN: token };
  return new Promise((done) =>
    execFile(process.execPath, [DSTACK, ...words.split(' ')], { env, cwd }, (error, out, err) =>
      done([error?.code ?? 0, out + err]),
    ),
  );
}

/** The KMS gets its token by the same variable as the commands. */
async function kmsWith(token: string) {
  const port = await sparePort();
  const kms = new Replica();
  kms.core = { ...STANDALONE, admin: { enabled: true, port, socket: kms.path('admin.sock') } };
  kms.policy = '{}';
  await kms.spawn({ before: `export DSTACK_KMS_ADMIN_TOKEN='${token}'` });
  await vi.waitFor(async () => expect(await kms.call('GetStatus')).toMatchObject({ life: 'serving' }), 30_000);
  return { kms, admin: `--admin http://127.0.0.1:${port}` };
}

it('a token with white space around it is the same token to the KMS and to the commands', async () => {
  const { kms, admin } = await kmsWith(`${TOKEN}\r\n`);
  for (const command of ['audit tail', 'kms refused'])
    for (const token of [`${TOKEN}\r`, `\n ${TOKEN}\r\n`])
      expect(await run(`${command} ${admin}`, token, kms.path())).toEqual([0, expect.any(String)]);
  expect(await run(`kms refused ${admin}`, '\n', kms.path())).toEqual([
    1,
    expect.stringContaining('set DSTACK_KMS_ADMIN_TOKEN'),
  ]);
});

it.each(['\n', '\r', '\x7f', '\u20ac'])(
  'a token with %j inside is a wrong use, and is not quoted',
  async (character) => {
    for (const command of ['audit tail', 'kms status --json']) {
      const words = `${command} --admin http://127.0.0.1:${await sparePort()}`;
      const [status, output] = await run(words, `hunter2${character}hunter3`, '/');
      expect([status, output]).toEqual([2, expect.stringContaining('no HTTP header can hold')]);
      expect(output).not.toContain('hunter');
    }
  },
);

it('each command says that the main port is not the admin port', async () => {
  const { kms } = await kmsWith(TOKEN);
  const main = `--admin ${kms.url} --root-ca ${kms.workspace.keys}/root-ca.crt`;
  const epochs = ['list', 'create', 'discard', 'rollback --root-epoch 0', `fetch ${kms.url}`].map(
    (words) => `epochs ${words}`,
  );
  const ofKms = [
    'status',
    'reload',
    'refused',
    'drain',
    'handover --minutes 1',
    'acknowledge',
    'backup -o saved.json',
    ...epochs,
  ];
  for (const command of ['audit tail', 'audit verify', ...ofKms.map((words) => `kms ${words}`)])
    expect
      .soft(await run(`${command} ${main}`, TOKEN, kms.path()), command)
      .toEqual([2, expect.stringContaining(`${kms.url} ${NOT_ADMIN}`)]);
});

it('Onboard, an agent, a Verifier and a policy service are no admin port either', async () => {
  const onboarding = await Replica.onboarding([]);
  const [{ directory }, verifier, policy] = [await startAgent(), await sparePort(), await sparePort()];
  startService(['verifier', '--port', String(verifier)]);
  startService(['policy', 'serve', '-p', onboarding.workspace.policyFile, '--listen', `127.0.0.1:${policy}`]);
  const ports = [onboarding.port, verifier, policy].map((port) => `http://127.0.0.1:${port}`);
  for (const address of [`unix:${directory.dstackSock}`, ...ports]) {
    const call = eitherCall({ config: null, address, token: null });
    await vi.waitFor(() => expect(call('GetStatus')).rejects.toEqual(refusedWith('USAGE', NOT_ADMIN)), 20_000);
  }
  // An admin port that only lacks the method is no other service.
  await expect(onboarding.call('Later')).rejects.toMatchObject({
    code: 'REFUSED',
    message: 'Service not found: Later',
  });
});
