import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import { publicServices, recordedSources, verifyUrl as withFetch } from '../../../src/attestation/index.ts';
import { callUrl } from '../../../src/cli/call-url.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { verifyUrl } from '../../../src/verifier/library.ts';
import { collateralWith, libraryOptions, startMachine, type VerifiableMachine } from '../../support/cli/machines.ts';

function expectFileOf({ composeFile, osImage }: VerifiableMachine) {
  const composeHashes = [createHash('sha256').update(readFileSync(composeFile)).digest('hex')];
  return { version: 1, composeHashes, osImages: [osImage] };
}
const optionsOf = (machine: VerifiableMachine) => ({ ...libraryOptions(machine), accept: ['simulated'] });

it('makes the challenge, takes the expect file in any form, and sees the TLS key', async () => {
  const machine = await startMachine('tdx');
  const file = expectFileOf(machine);
  const reportData = new Set();
  for (const form of [file, JSON.stringify(file), Buffer.from(JSON.stringify(file))]) {
    const verdict = await verifyUrl(machine.url, form, optionsOf(machine));
    expect(verdict).toMatchObject({
      summary: 'SIMULATED, application and operating system as expected',
      tlsKey: { pin: expect.stringMatching(/^sha256\/\//) },
    });
    reportData.add(verdict.claims['reportData']);
  }
  expect(reportData.size).toBe(3);
});

it('with fetch, says that it does not see the key', async () => {
  const machine = await startMachine('tdx', { tls: 'off' }, 2);
  const { version: _, ...expected } = { ...expectFileOf(machine), gpus: 2 };
  expect((await withFetch(machine.url, expected, optionsOf(machine))).summary).toBe(
    'SIMULATED, application, operating system and GPUs as expected, connection not checked',
  );
  await expect(withFetch(machine.url, { ...expected, connection: true }, optionsOf(machine))).rejects.toMatchObject({
    code: 'CONNECTION_NOT_ATTESTED',
  });
});

it('names the reason why it got no answer in its own message', async () => {
  const machine = await startMachine('tdx');
  const ask = (verify: typeof verifyUrl, url: string, options = {}) =>
    verify(url, expectFileOf(machine), { ...optionsOf(machine), ...options });
  await expect(ask(withFetch, machine.url)).rejects.toMatchObject({
    code: 'UNAVAILABLE',
    message: expect.stringMatching(
      /has a certificate that fetch does not trust \(.*certificate.*\)\. In Node, and without/,
    ),
  });
  const closed = `https://127.0.0.1:${await sparePort()}`;
  for (const verify of [verifyUrl, withFetch])
    await expect(ask(verify, closed)).rejects.toThrow(/gives no answer: .*ECONNREFUSED/);
  const sources = publicServices(fetch, { pccsUrl: closed });
  await expect(ask(verifyUrl, machine.url, { sources })).rejects.toThrow(/no answer from .*ECONNREFUSED/);
  const ofAnotherRealm = () =>
    Promise.reject(runInNewContext("new Error('fetch failed', { cause: new Error('why') })"));
  await expect(ask(withFetch, closed, { fetch: ofAnotherRealm })).rejects.toThrow('gives no answer: fetch failed: why');
});

it('in Node, takes the option fetch for a TLS server only with forwarded', async () => {
  const machine = await startMachine('tdx');
  const asked: string[] = [];
  const relay = async (url: string) => {
    asked.push(url);
    return new Response(Buffer.from((await callUrl(new URL(url), { timeoutMs: 10_000, maxAnswer: 1 << 20 })).body));
  };
  const ask = (accept: string[]) =>
    verifyUrl(machine.url, expectFileOf(machine), { ...libraryOptions(machine), fetch: relay, accept });
  await expect(ask(['simulated'])).rejects.toMatchObject({
    code: 'CONNECTION_NOT_ATTESTED',
    message: expect.stringContaining('sources: publicServices(fetch)'),
  });
  expect(asked).toEqual([]);
  expect((await ask(['simulated', 'forwarded'])).summary).toMatch(/connection not checked$/);
});

it('throws for outdated firmware, unless its status is named', async () => {
  const machine = await startMachine('tdx');
  const sources = recordedSources(readFileSync(collateralWith(machine, 'OutOfDate', [])));
  const verify = (tcb: object) =>
    verifyUrl(machine.url, expectFileOf(machine), { ...optionsOf(machine), sources, tcb });
  await expect(verify({})).rejects.toMatchObject({
    code: 'TCB_STATUS_NOT_ACCEPTED',
    message: expect.stringContaining('give accept: ["OutOfDate"].'),
  });
  expect((await verify({ acceptedTcbStatuses: ['OutOfDate'] })).summary).toContain('firmware OutOfDate');
});

it.each<[string, unknown, object, string]>([
  ['https://127.0.0.1:1', undefined, {}, 'USAGE'],
  ['https://127.0.0.1:1', {}, {}, 'USAGE'],
  ['https://127.0.0.1:1', { appId: 'a0'.repeat(20) }, {}, 'USAGE'],
  ['https://127.0.0.1:1', { composeHash: '00'.repeat(32), challenge: '00' }, {}, 'USAGE'],
  ['https://127.0.0.1:1', { composeHash: '00'.repeat(32) }, { expected: {} }, 'USAGE'],
  ['https://127.0.0.1:1', { composeHash: '00'.repeat(32) }, { stric: true }, 'USAGE'],
  ['127.0.0.1:1', { composeHash: '00'.repeat(32) }, {}, 'USAGE'],
  ['https://127.0.0.1:1', { composeHash: '00'.repeat(32) }, {}, 'UNAVAILABLE'],
])('%s with %j and %j throws %s', async (url, expected, options, code) => {
  for (const verify of [verifyUrl, withFetch])
    await expect(verify(url, expected as object, options)).rejects.toMatchObject({ name: 'VerifyInputError', code });
});
