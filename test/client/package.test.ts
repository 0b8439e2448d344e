import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { installPacked, root } from '../support/packed-package.ts';

const run = promisify(execFile);
let folder = '';

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'client-'));
  await installPacked(folder);
}, 180_000);

afterAll(() => rm(folder, { recursive: true, force: true }));

it('the example of docs/guides/kms-client.md compiles and runs with the packed package', async () => {
  const page = await readFile(join(root, 'docs/guides/kms-client.md'), 'utf8');
  const [, example = ''] = /```ts\n(.*?)```/s.exec(page) ?? [];
  // Nobody listens there.
  const program = example.replaceAll(/https:[^']*/g, 'https://localhost:1').replace('…', '');
  await writeFile(join(folder, 'example.mts'), program);
  const options = ['--strict', '--module', 'nodenext', '--target', 'es2022', '--skipLibCheck'];
  await run(join(root, 'node_modules/.bin/tsc'), [...options, 'example.mts'], { cwd: folder });
  await expect(run(process.execPath, ['example.mjs'], { cwd: folder })).rejects.toMatchObject({
    stderr: expect.stringMatching(/KmsClientError: no KMS answered: .*'KMS_UNREACHABLE'/s) as string,
  });
});
