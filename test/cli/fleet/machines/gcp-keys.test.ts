import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { keysScript } from '../../../../src/cli/fleet/machines/gcp/files.ts';
import { requireProgram } from '../../../support/require-program.ts';

it("lets nothing but the characters of the named keys from a machine's .user-config reach Compose", (context) => {
  requireProgram(context, 'jq');
  const cwd = mkdtempSync(join(tmpdir(), 'keys-'));
  const hostile = {
    A_KEY: "a'\nNODE_OPTIONS='--inspect",
    B_KEY: '$(touch ran)`touch ran`${HOME}\\\r\0"',
    C_KEY: { COMPOSE_FILE: ['x'] },
    NODE_OPTIONS: '--inspect',
  };
  writeFileSync(join(cwd, 'given'), JSON.stringify(hostile));
  const script = keysScript(['A_KEY', 'B_KEY', 'C_KEY']).replace('/dstack/.host-shared/.user-config', 'given');
  execFileSync('sh', ['-ec', script], { cwd });
  expect(readFileSync(join(cwd, '.env'), 'utf8')).toBe(
    "A_KEY='aNODE_OPTIONS=--inspect'\nB_KEY='touchrantouchranHOME'\nC_KEY='COMPOSE_FILEx'\n",
  );
  expect(readdirSync(cwd).toSorted()).toEqual(['.env', 'given']);
});
