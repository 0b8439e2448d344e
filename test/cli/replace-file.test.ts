import { chmodSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { replaceUserFile } from '../../src/cli/replace-file.ts';
import { scratch } from '../support/native/addon.ts';

const NOBODY = 65534;

it("names the remedy for another user's file, and leaves it as it was", async ({ task, skip }) => {
  task.meta.exercises = 'files of another user';
  if (process.getuid?.() !== 0) return skip('needs root');
  const folder = await scratch();
  const file = join(folder, 'policy.json');
  writeFileSync(file, 'old');
  chmodSync(folder, 0o777);
  process.seteuid?.(NOBODY);
  await expect(replaceUserFile(file, 'new').finally(() => process.seteuid?.(0))).rejects.toMatchObject({
    code: 'USAGE',
    message: `${file} must keep its owner 0:0: run this command as that user, or as root`,
  });
  expect([readdirSync(folder), readFileSync(file, 'utf8')]).toEqual([['policy.json'], 'old']);
});
