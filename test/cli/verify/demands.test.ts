import { createHash, X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { VerifyCommandOptions } from '../../../src/cli/verify/command.ts';
import { verifyCommand } from '../../../src/cli/verify/definition.ts';
import { collateralWith, formsOf, startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';
import { relayTo, tlsKeyOf } from '../../support/cli/relay.ts';
import { call } from '../../support/running-agent.ts';
import { PLATFORMS } from '../../../src/attestation/tee-variant.ts';

type Options = Partial<VerifyCommandOptions>;

/** Exit status and first line of a verdict that expects this machine. */
async function outcomeOf(machine: VerifiableMachine, more: Options = {}, target = machine.url): Promise<string> {
  const { accept = [], ...others } = more;
  const all = { compose: machine.composeFile, osImage: machine.osImage, platform: PLATFORMS, ...others };
  const { status, lines } = await verify(machine, target, { ...all, accept: ['simulated', ...accept] });
  return `${status} ${lines[0] ?? ''}`;
}

function saved(machine: VerifiableMachine, name: string, content: string | Uint8Array): string {
  const path = join(machine.agent.directory.path, name);
  writeFileSync(path, content);
  return path;
}

it('demands both application and OS, and that simulated hardware is named', async () => {
  const machine = await startMachine('tdx');
  expect(await outcomeOf(machine)).toBe('0 SIMULATED, application and operating system as expected');
  expect(await outcomeOf(machine, { compose: null })).toMatch(/^1 REFUSED EXPECTATION_MISSING: no compose file/);
  const appId = createHash('sha256').update(readFileSync(machine.composeFile)).digest('hex').slice(0, 40);
  expect(await outcomeOf(machine, { compose: null, appId })).toMatch(/^1 REFUSED EXPECTATION_MISSING/);
  expect(await outcomeOf(machine, { osImage: null })).toMatch(/^1 REFUSED EXPECTATION_MISSING: no OS image/);
  const { composeFile: compose, osImage } = machine;
  const { status, lines } = await verify(machine, machine.url, { compose, osImage, accept: [] });
  expect(`${status} ${lines[0]}`).toMatch(/^1 REFUSED SIMULATED_HARDWARE/);
});

it('demands a challenge, or that the key which stands in for one is named', async () => {
  const machine = await startMachine('tdx');
  const forms = await formsOf(machine);
  const attest = saved(machine, 'attest.json', forms.get('Attest') ?? '');
  const chain = saved(machine, 'chain.pem', forms.get('a PEM chain') ?? '');
  const refused = /^1 REFUSED EXPECTATION_MISSING: the evidence answers no challenge/;
  expect(await outcomeOf(machine, {}, attest)).toMatch(refused);
  expect(await outcomeOf(machine, { accept: ['root-keys,certificate-key'] }, attest)).toMatch(refused);
  expect(await outcomeOf(machine, { reportData: '01' }, attest)).toMatch(/^0 /);
  const { json } = await call(machine.agent.directory.dstackSock, 'http://localhost/Attest', { report_data: '00' });
  const ofZeros = saved(machine, 'zeros.json', JSON.stringify(json));
  expect(await outcomeOf(machine, { reportData: '00' }, ofZeros)).toMatch(refused);
  expect(await outcomeOf(machine, { reportData: '00', accept: ['recording'] }, ofZeros)).toMatch(
    /^0 .*challenge not checked/,
  );
  expect(await outcomeOf(machine, { accept: ['root-keys'] }, chain)).toMatch(refused);
  expect(await outcomeOf(machine, { accept: ['certificate-key'] }, chain)).toMatch(/^0 .*challenge not checked/);
  expect(await outcomeOf(machine, {}, `${machine.url}/no/such/page`)).toMatch(refused);
  expect(await outcomeOf(machine, {}, machine.agent.directory.dstackSock)).toMatch(/^0 /);
});

it('accepts outdated firmware only with its status and each advisory named', async () => {
  const machine = await startMachine('tdx');
  const collateral = collateralWith(machine, 'OutOfDate', ['INTEL-SA-01010', 'INTEL-SA-01036']);
  const named = 'SIMULATED, firmware OutOfDate (INTEL-SA-01010, INTEL-SA-01036)';
  const accepting = (...accept: string[]) => outcomeOf(machine, { collateral, accept });
  expect(await accepting()).toMatch(/^1 REFUSED TCB_STATUS_NOT_ACCEPTED/);
  expect(await accepting('INTEL-SA-01010', 'INTEL-SA-01036')).toMatch(/^1 REFUSED TCB_STATUS_NOT_ACCEPTED/);
  expect(await accepting('OutOfDate', 'INTEL-SA-01010')).toMatch(/^1 REFUSED ADVISORY_NOT_ACCEPTED.*01036$/);
  expect(await accepting('OutOfDate', 'INTEL-SA-01010, INTEL-SA-01036')).toContain(`0 ${named}`);
});

it('ignores strict in an expect file, and adds its accepted firmware', async () => {
  const machine = await startMachine('tdx');
  const collateral = collateralWith(machine, 'SWHardeningNeeded', []);
  const composeHashes = [createHash('sha256').update(readFileSync(machine.composeFile)).digest('hex')];
  const statusWith = async (keys: object, options: Options) => {
    const file = JSON.stringify({ version: 1, composeHashes, osImages: [machine.osImage], ...keys });
    const path = saved(machine, 'expect.json', file);
    return (await verify(machine, machine.url, { expect: path, collateral, ...options })).status;
  };
  const accept = ['simulated'];
  for (const strict of [true, false, undefined]) expect(await statusWith({ strict }, { accept })).toBe(1);
  expect(await statusWith({ accept: ['SWHardeningNeeded'] }, { accept })).toBe(0);
  expect(await statusWith({ strict: true }, { accept: ['Revoked'] })).toBe(2);
});

it('on the other platforms, demands what can be had there', async () => {
  const enclave = await startMachine('nitro');
  expect(await outcomeOf(enclave, { compose: null })).toMatch(/^0 .*firmware not checked/);
  expect(await outcomeOf(enclave, { compose: null, osImage: 'ab'.repeat(32) })).toMatch(
    /^1 REFUSED IMAGE_HASH_MISMATCH/,
  );
  const tpm = await startMachine('nitro-tpm');
  expect(await outcomeOf(tpm, { accept: ['nitro-tpm'], platform: [] })).toMatch(/^1 REFUSED PLATFORM_MISMATCH/);
  expect(await outcomeOf(tpm)).toMatch(/^1 REFUSED WARNING_NOT_ACCEPTED.*"nitro-tpm"/);
  expect(await outcomeOf(tpm, { accept: ['nitro-tpm'] })).toMatch(/^0 .*debug mode not checked/);
  const snp = await startMachine('sev-snp');
  expect(await outcomeOf(snp)).toMatch(/^1 REFUSED TCB_STATUS_NOT_ACCEPTED: no minimum firmware/);
  const demands = { compose: snp.composeFile, osImage: snp.osImage, accept: ['simulated'] };
  expect((await verify(snp, snp.url, demands)).lines.join()).toContain('--sev-snp-tcb-requirements <file>');
  expect(await outcomeOf(snp, { accept: ['unchecked-firmware'] })).toMatch(/^0 /);
  const { collateral } = snp.trust;
  writeFileSync(
    String(collateral),
    readFileSync(String(collateral), 'utf8').replaceAll('/Genoa/crl', '/Genoa/withheld'),
  );
  expect(await outcomeOf(snp, { accept: ['unchecked-firmware'] })).toMatch(/^3 UNDECIDED.*revocation list/);
  expect(await outcomeOf(snp, { accept: ['unchecked-firmware', 'unchecked-revocation'] })).toMatch(/^0 /);
});

it('names a mismatch before a demand that is not met', async () => {
  const machine = await startMachine('sev-snp');
  expect(await outcomeOf(machine, { compose: null, appId: '00'.repeat(20) })).toMatch(/^1 REFUSED APP_ID_MISMATCH/);
  const { composeFile: compose, osImage } = machine;
  const { lines } = await verify(machine, machine.url, {
    compose,
    osImage,
    platform: ['sev-snp'],
    accept: ['unchecked-firmware'],
  });
  expect(lines[0]).toMatch(/^REFUSED SIMULATED_HARDWARE/);
});

it.each(['--expect', '--compose', '--os-image', '--challenge', '--gpus'])('refuses two values of %s', (option) => {
  const command = verifyCommand()
    .exitOverride()
    .configureOutput({ writeErr: () => undefined });
  expect(() => command.parse(['file', option, '1', option, '2'], { from: 'user' })).toThrow('Give this option once');
});

it.each(['--pccs', '--amd-kds', '--nvidia-proxy'])('names %s, and not --online, as the conflict of --dev', (option) => {
  const command = verifyCommand()
    .exitOverride()
    .configureOutput({ writeErr: () => undefined });
  expect(() => command.parse(['file', '--dev', option, 'http://127.0.0.1:1'], { from: 'user' })).toThrow(option);
});

it('checks GPUs over its own challenge only', async () => {
  const machine = await startMachine('tdx', { tls: 'off' }, 2);
  expect(await outcomeOf(machine, { gpus: '2' })).toMatch(/^0 .*GPUs as expected/);
  const challenge = '07'.repeat(32);
  const response = await fetch(`${machine.url}/attestation?gpus=true&challenge=${challenge}`);
  const file = saved(machine, 'answer.json', JSON.stringify({ ...((await response.json()) as object), challenge }));
  expect(await outcomeOf(machine, { gpus: '2' }, file)).toMatch(/^1 REFUSED EXPECTATION_MISSING/);
  expect(await outcomeOf(machine, { gpus: '2', challenge }, file)).toMatch(/^0 /);
});

describe('the connection', () => {
  it('gives the TLS key to pin where the same machine attests it', async () => {
    const machine = await startMachine('tdx');
    const tls = await tlsKeyOf(machine);
    const spki = new X509Certificate(tls.cert).publicKey.export({ type: 'spki', format: 'der' });
    const { lines } = await verify(machine, await relayTo(machine, tls), { connection: true, json: true });
    expect(JSON.parse(lines.join(''))).toMatchObject({
      accepted: true,
      checks: expect.arrayContaining([{ name: 'connection', tier: 'affirming', value: 'same-machine' }]),
      tlsKey: { spki: spki.toString('hex'), pin: `sha256//${createHash('sha256').update(spki).digest('base64')}` },
    });
  });

  it("names another machine's key in the first line, and gives no key", async () => {
    const [machine, other] = [await startMachine('tdx'), await startMachine('gcp-tdx')];
    const url = await relayTo(machine, await tlsKeyOf(other));
    const { status, lines } = await verify(machine, url, {
      compose: machine.composeFile,
      osImage: machine.osImage,
      accept: ['simulated', 'forwarded'],
    });
    expect([status, lines[0]]).toEqual([0, expect.stringMatching(/^SIMULATED, the TLS key is another machine's/)]);
    expect(lines.join('\n')).not.toContain('sha256//');
    expect(await outcomeOf(machine, {}, url)).toMatch(/^1 REFUSED CONNECTION_NOT_ATTESTED/);
    expect(await outcomeOf(machine, { accept: ['forwarded'] }, url)).toMatch(/^0 .*the TLS key is another machine's/);
    expect(await outcomeOf(machine, { accept: ['forwarded'], connection: true }, url)).toMatch(/^1 REFUSED CONNECTION/);
  });

  it('is demanded of a server that attests no key', async () => {
    const machine = await startMachine('tdx');
    const url = await relayTo(machine, await tlsKeyOf(machine, false));
    expect(await outcomeOf(machine, { accept: ['forwarded'] }, url)).toMatch(/^0 .*connection not checked/);
    expect(await outcomeOf(machine, {}, url)).toMatch(/^1 REFUSED CONNECTION_NOT_ATTESTED/);
    expect(await outcomeOf(machine, { connection: true }, machine.agent.directory.dstackSock)).toBe('2 ');
  });
});
