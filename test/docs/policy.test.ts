import { spawn } from 'node:child_process';
import { expect, it, onTestFinished } from 'vitest';
import { withLaunchTicket } from '../../src/kms/admission/launch-ticket.ts';
import { MACHINE } from '../support/chain/machines.ts';
import { blocksOf, examplesOf, isFollowed, Shell } from '../support/page.ts';

// The page's other commands need a fleet, so run-a-kms.test.ts runs them.
it('the commands for a launch ticket print the hash that the KMS looks for', async () => {
  const shell = new Shell(spawn('bash', ['--norc']));
  onTestFinished(() => shell.end());
  let printed = '';
  for (const { command } of blocksOf('docs/guides/policy.md', 'Launch tickets').filter(isFollowed).flatMap(examplesOf))
    printed = (await shell.run(command)).output;
  const { output: ticket } = await shell.run('printf %s "$TICKET"');
  expect(printed).toBe(`${withLaunchTicket(MACHINE, ticket, 'app').launchTicketHash}  -\n`);
});
