import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { withLaunchTicket } from '../../src/kms/admission/launch-ticket.js';
import { MACHINE } from '../support/chain/machines.js';
import { scratch } from '../support/native/addon.js';
import { blocksOf, examplesOf, isFollowed, Shell } from '../support/page.js';

const PAGE = 'docs/reference/kms-configuration.md';
const DSTACK = fileURLToPath(new URL('../../bin/dstack.mjs', import.meta.url));

it('the commands for a launch ticket print the hash that the KMS looks for', async () => {
  const shell = new Shell(spawn('bash', ['--norc']));
  onTestFinished(() => shell.end());
  let printed = '';
  for (const { command } of blocksOf(PAGE).filter(isFollowed).flatMap(examplesOf))
    printed = (await shell.run(command)).output;
  const { output: ticket } = await shell.run('printf %s "$TICKET"');
  expect(printed).toBe(`${withLaunchTicket(MACHINE, ticket, 'app').launchTicketHash}  -\n`);
});

it('a relative path starts in the working directory, not beside the configuration file', async () => {
  const cwd = await scratch();
  mkdirSync(join(cwd, 'etc'));
  writeFileSync(join(cwd, 'etc/kms.toml'), 'core.attestation.sev_snp_tcb_requirements_file = "minimum.json"');
  const check = (): number | null =>
    spawnSync(process.execPath, [DSTACK, 'config', 'check', 'kms', 'etc/kms.toml'], { cwd }).status;
  writeFileSync(join(cwd, 'etc/minimum.json'), '[]');
  expect(check()).toBe(1);
  writeFileSync(join(cwd, 'minimum.json'), '[]');
  expect(check()).toBe(0);
}, 60_000);
