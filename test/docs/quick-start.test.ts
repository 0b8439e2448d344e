import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../support/native/addon.ts';
import { packedFiles } from '../../scripts/packed-files.ts';
import { copyPackedSources, root } from '../support/packed-package.ts';
import { follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const PAGE = 'docs/guides/quick-start.md';

async function checkExample(port: string): Promise<void> {
  // A verifier page on another site can read evidence and its errors, and nothing else.
  const allowed = async (path: string): Promise<string | null> =>
    (await fetch(`http://127.0.0.1:${port}${path}`)).headers.get('access-control-allow-origin');
  const paths = ['/attestation?challenge=00', '/attestation', '/sign', '/'];
  expect(await Promise.all(paths.map(allowed))).toEqual(['*', '*', null, null]);

  // No demand is dropped, and each refusal names a request that works.
  const ask = (path: string): Promise<Response> => fetch(`http://127.0.0.1:${port}${path}`);
  const demands = ['nonce', 'report_data', 'userData', 'challenge'].map((name) => `challenge=ab&${name}=cd`);
  expect(await (await ask('/attestation')).json()).toMatchObject({ fresh: false });
  for (const query of ['challenge=', 'nonce=ab', ...demands]) {
    const refusal = await ask(`/attestation?${query}`);
    const advised = await ask(/\/attestation\?\w+=\w+/.exec(await refusal.text())?.[0] ?? '/none');
    expect([refusal.status, advised.status], query).toEqual([400, 200]);
  }
}

it('leads from a Compose file to a verified application with its key and secret', async () => {
  // A reader may run the commands inside the clone, in this folder.
  const clone = await scratch();
  await copyPackedSources(clone);
  const packed = await packedFiles(clone);
  const folder = join(clone, 'examples/hello');
  const port = String(await sparePort());
  const own = {
    '~/.local/lib/node_modules/dstack-node': root,
    'dstack dev': 'dstack dev --kms-port 0 --agent-port 0',
    // A command that stays gets a new shell here, while the reader goes on in the second terminal.
    'dstack run': `bash -c '. ~/.dstack-dev/env; exec dstack run "$@"' -`,
    ':3000': `:${port}`,
  };
  let checks = 0;
  // The change of the Compose file restarts the agent, and the example has no evidence meanwhile.
  const before = async (command: string): Promise<void> => {
    if (command.endsWith('>> docker-compose.yaml')) await checkExample(port).then(() => checks++);
  };
  onTestFinished(await follow(PAGE, { folder, env: { HOME: folder, PORT: port }, own, before }));
  expect(checks).toBe(1);

  expect(await packedFiles(clone)).toEqual(packed);
  // The folder is also the home of this test.
  const given = [...readdirSync(join(root, 'examples/hello')), '.dstack-dev', '.cache', 'node_modules'];
  const made = readdirSync(folder).filter((name) => !given.includes(name));
  const ignored = readFileSync(join(root, '.gitignore'), 'utf8').split('\n');
  expect(made.filter((name) => !ignored.includes(`/examples/*/${name}`))).toEqual([]);
}, 180_000);
