import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { scratch } from '../support/native/addon.ts';
import { installPacked } from '../support/packed-package.ts';
import { blocksOf, examplesOf, follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const PAGE = 'examples/python/README.md';

it('leads from the installed package to a verified Python service that passes its own tests', async () => {
  const [folder, installed] = [await scratch(), await installPacked(await scratch())];
  const [port, other] = [String(await sparePort()), String(await sparePort())];
  const own = {
    '~/.local/lib/node_modules/dstack-node': installed,
    'dstack dev': 'dstack dev --kms-port 0 --agent-port 0',
    // A command that stays is started with `exec`, which takes no list.
    '. ~/.dstack-dev/env &&': `bash -c '. ~/.dstack-dev/env; exec env "$@"' -`,
    ':8443': `:${port}`,
    ':8444': `:${other}`,
    'PORT=8444': `PORT=${other}`,
  };
  onTestFinished(await follow(PAGE, { folder, env: { HOME: folder, PORT: port }, own }));

  // The job that came with the example runs a command that has just passed.
  const { steps } = parse(readFileSync(join(folder, '.github/workflows/test.yml'), 'utf8')).jobs.test;
  expect(
    blocksOf(PAGE)
      .flatMap(examplesOf)
      .map(({ command }) => command),
  ).toContain(`${steps.at(-1).run} 2>&1`);
}, 240_000);
