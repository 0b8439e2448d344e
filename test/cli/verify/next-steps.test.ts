// A newcomer runs the command without any option, and then gives what its refusal names.
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { verifyCommand } from '../../../src/cli/verify/definition.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { collateralWith, PLATFORMS, startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';
import { optionsOfSteps } from '../../support/cli/next-steps.ts';
import { rootOf, startWithKeysOf } from '../../support/cli/registered-machine.ts';
import { call } from '../../support/running-agent.ts';
import { identityOf, serveTls, statementOf } from '../../support/verifier/sites.ts';

const CHALLENGE = 'c4'.repeat(32);

/** Returns the options of the second try, which must succeed. */
async function secondTry(machine: VerifiableMachine, source: string, first: Partial<VerifyCommandOptions> = {}) {
  const refused = await verify(machine, source, { ...first, accept: [], json: true });
  const { nextSteps } = JSON.parse(refused.lines.join('')) as { nextSteps: string[] };
  const text = await verify(machine, source, { ...first, accept: [] });
  expect([refused.status, text.lines.slice(-nextSteps.length)]).toEqual([1, nextSteps]);
  const words = optionsOfSteps(nextSteps, {
    '--compose': machine.composeFile,
    '--os-image': machine.osImage,
    '--gcp-project': DEVELOPMENT_GCP_PROJECT,
    '--kms-root': rootOf(0),
    '--challenge': CHALLENGE,
  });
  const command = verifyCommand();
  expect(command.parseOptions(words)).toEqual({ operands: [], unknown: [] });
  const given = Object.entries(command.opts()).filter(([name]) => command.getOptionValueSource(name) === 'cli');
  const { status, lines } = await verify(machine, source, { ...first, ...Object.fromEntries(given) });
  expect(status, `${words.join(' ')}\n${lines.join('\n')}`).toBe(0);
  return words;
}

it.each(PLATFORMS)('on %s, for a site and for its saved response', async (platform) => {
  const machine = await startMachine(platform);
  await secondTry(machine, machine.url);
  const file = join(machine.agent.directory.path, 'response.json');
  writeFileSync(file, JSON.stringify((await call(null, `${machine.url}/attestation?challenge=${CHALLENGE}`)).json));
  expect(await secondTry(machine, file)).toContain('--challenge');
});

it('for outdated firmware behind a gateway', async () => {
  const machine = await startMachine('tdx');
  const { url } = await serveTls(identityOf('gateway'), (challenge) => statementOf(machine, challenge, []));
  const collateral = collateralWith(machine, 'OutOfDate', ['INTEL-SA-01010']);
  expect((await secondTry(machine, url, { collateral })).at(-1)).toBe('OutOfDate,INTEL-SA-01010,forwarded,simulated');
  expect((await secondTry(machine, machine.url, { collateral })).at(-1)).toBe('OutOfDate,INTEL-SA-01010,simulated');
});

it('for an old expect file that names no KMS, and no step repeats the root', async () => {
  const machine = await startWithKeysOf('tdx', 'kms', rootOf(0));
  const path = join(machine.agent.directory.path, 'expect.json');
  const composeHashes = [createHash('sha256').update(readFileSync(machine.composeFile)).digest('hex')];
  writeFileSync(path, JSON.stringify({ version: 1, composeHashes, osImages: [machine.osImage], strict: false }));
  expect(await secondTry(machine, machine.url, { expect: path })).toEqual([
    '--kms-root',
    rootOf(0),
    '--accept',
    'simulated',
  ]);
  expect((await verify(machine, machine.url, { expect: path })).lines.join()).not.toContain(rootOf(0));
});

it('offers no risk to accept where a check has failed', async () => {
  const machine = await startMachine('tdx');
  const other = { compose: machine.composeFile, osImage: '00'.repeat(32), accept: [], json: true };
  const { lines } = await verify(machine, machine.url, other);
  expect(JSON.parse(lines.join(''))).toMatchObject({ accepted: false, nextSteps: [] });
});
