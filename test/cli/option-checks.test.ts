// An option or a variable with a value of the wrong type, or with two values, must end the command.
import { type Command, CommanderError } from 'commander';
import { expect, it, vi } from 'vitest';
import { createProgram } from '../../src/cli/program.ts';
import { parseVerifierConfig, readVerifierConfig } from '../../src/verifier/config/verifier-config.ts';
import { startMachine } from '../support/cli/machines.ts';
import { clock } from '../support/running-agent.ts';

const WRONG = ['', 'false', 'abc', '1e3', '-1'];
const hexOf = (digit: string, bytes: number): string => digit.repeat(2 * bytes);

function withoutExit(command: Command): Command {
  for (const subcommand of command.commands) withoutExit(subcommand);
  return command.exitOverride();
}

/** The exit status of `dstack`, or the code with which its parser refuses. */
async function outcomeOf(words: readonly string[]): Promise<unknown> {
  const spies = [process.stdout, process.stderr].map((stream) => vi.spyOn(stream, 'write').mockReturnValue(true));
  try {
    await withoutExit(createProgram()).parseAsync(words, { from: 'user' });
    return process.exitCode;
  } catch (error) {
    if (error instanceof CommanderError) return error.code;
    throw error;
  } finally {
    process.exitCode = undefined;
    for (const spy of spies) spy.mockRestore();
  }
}

it('dstack verify gives no verdict with a wrong value', async () => {
  const { url, trust, composeFile, osImage } = await startMachine('tdx');
  const roots = trust.roots.map((root) => `--root=${root}`);
  const sources = [`--collateral=${trust.collateral}`, `--known-measurements=${trust.knownMeasurements}`];
  const good = [
    'verify',
    url,
    ...roots,
    ...sources,
    `--at=${clock()}`,
    `--compose=${composeFile}`,
    `--os-image=${osImage}`,
    '--accept=simulated',
  ];
  expect(await outcomeOf(good)).toBe(0);
  const names = 'at min-tcb-evaluation gpus challenge report-data app-id device measurement accept gcp-pcr0';
  for (const option of names.split(' ').flatMap((name) => WRONG.map((value) => `--${name}=${value}`)))
    expect(await outcomeOf([...good, option]), option).toBe(2);
  for (const name of ['expect', 'compose', 'os-image', 'sev-snp-tcb-requirements']) {
    const others = good.filter((word) => !word.startsWith(`--${name}=`));
    expect(await outcomeOf([...others, `--${name}=`]), name).toBe(2);
  }
});

it.each([
  ['verify evidence', '--dev'],
  ['get-key name', '--insecure-allow-unpinned-kms'],
  ['get-key name', '--insecure-allow-unattested-kms'],
  ['audit verify', '--partial'],
])('dstack %s does not take %s=false for that flag', async (command, flag) => {
  for (const value of ['false', '0', ''])
    expect(await outcomeOf([...command.split(' '), `${flag}=${value}`])).toBe('commander.unknownOption');
});

const [APPS, HASHES] = [20, 32].map((bytes) => [hexOf('1', bytes), hexOf('2', bytes)]) as [string[], string[]];

it.each([
  ['kms handover', '--minutes', WRONG.map((value) => [value])],
  ['kms restore', '--accept-tcb-status', WRONG.map((value) => [value])],
  ['kms epochs rollback', '--root-epoch', WRONG.map((value) => [value])],
  ['policy leaked', '--to', WRONG.map((value) => [value])],
  ['kms restore', '--sev-snp-tcb-requirements', [['strict.json', 'lax.json']]],
  ['policy revoke', '--compose-hash', [HASHES]],
  ['policy revoke', '--app-id', [APPS]],
  ['policy revoke', '--policy', [['one.json', 'other.json']]],
  ['policy leaked', '--app-id', [APPS]],
  ['fleet rotate', '--app', [APPS]],
  ['chain revoke', '--app-id', [APPS.map((id) => `0x${id}`)]],
])('dstack %s refuses wrong or dropped values of %s', async (command, option, cases) => {
  for (const values of cases) {
    const words = [...command.split(' '), ...values.map((value) => `${option}=${value}`)];
    expect(await outcomeOf(words), String(values)).toBe('commander.invalidArgument');
  }
});

it.each([
  ['INSECURE_ALLOW_EXTERNAL_TRUST_ANCHORS', ['', '"false"', '0', '1', 'no']],
  ['COLLATERAL_MAX_AGE', [...WRONG, '0', 'null']],
])('the Verifier refuses DSTACK_VERIFIER_ATTESTATION__%s of %j', (name, values) => {
  for (const value of values)
    expect(
      () => parseVerifierConfig(readVerifierConfig(null, { [`DSTACK_VERIFIER_ATTESTATION__${name}`]: value })),
      value,
    ).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }));
});
