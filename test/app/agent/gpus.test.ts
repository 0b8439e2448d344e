import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { describe, expect, it, vi } from 'vitest';
import type { GpuSource } from '../../../src/attestation/evidence/gpu-source.ts';
import { gpuBindingReportData, gpuNonce } from '../../../src/attestation/gpu/binding.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { CHALLENGE, machineWith, testGpus } from '../../support/attestation/gpu-machine.ts';
import { cleanups } from '../../support/cleanups.ts';
import { startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';
import { call, onSocket, startAgent } from '../../support/running-agent.ts';

const attest = async ({ agent }: VerifiableMachine, fields: object): Promise<Record<string, unknown>> =>
  (await onSocket(agent, '/v1/Attest', { include_boottime_gpu_evidence: true, ...fields })).json;

/** The verdict of `dstack verify --json` on an answer to CHALLENGE, with one GPU expected. */
async function verdictOn(machine: VerifiableMachine, answer: object): Promise<unknown> {
  const file = join(machine.agent.directory.path, 'answer.json');
  writeFileSync(file, JSON.stringify(answer));
  return JSON.parse((await verify(machine, file, { gpus: '1', challenge: hex(CHALLENGE), json: true })).lines[0] ?? '');
}

it.each(['tdx', 'gcp-tdx', 'sev-snp'] as const)(
  'a machine and its GPUs are verified together: %s',
  async (platform) => {
    const machine = await startMachine(platform, {}, 2);
    const expected = { compose: machine.composeFile, osImage: machine.osImage, gpus: '2' };
    for (const place of [machine.url, machine.agent.directory.dstackSock]) {
      const { status, lines } = await verify(machine, place, expected);
      const unchecked = platform === 'sev-snp' ? ', firmware not checked' : '';
      const basis = platform === 'gcp-tdx' ? ", only Google's vTPM vouches for the image" : '';
      expect([status, lines[0]]).toEqual([
        0,
        `SIMULATED, application, operating system and GPUs as expected${unchecked}${basis}`,
      ]);
    }
    expect((await verify(machine, machine.url, { gpus: '3' })).lines[0]).toContain('REFUSED GPU_COUNT_MISMATCH');
  },
);

it('a machine without GPUs says so, and is refused where some are expected', async () => {
  const machine = await startMachine('tdx');
  const { status, json } = await onSocket(machine.agent, '/v1/AttestGpu', { nonce: hex(CHALLENGE) });
  expect([status, json['code']]).toEqual([501, 'UNSUPPORTED_PLATFORM']);
  for (const place of [machine.url, machine.agent.directory.dstackSock])
    expect((await verify(machine, place, { gpus: '1' })).lines[0]).toContain('REFUSED GPU_NOT_ATTESTED');
});

describe('evidence of a GPU in another machine', () => {
  /** Fresh and genuine, over the right nonce. Machines of one seed have the same first GPU, so this is the second. */
  async function relayed(platform: 'tdx' | 'sev-snp'): Promise<{ machine: VerifiableMachine; bundle: Buffer }> {
    const other = await startMachine(platform, {}, 2);
    const { json } = await onSocket(other.agent, '/v1/AttestGpu', { nonce: hex(gpuNonce(CHALLENGE)) });
    const [{ evidence }] = json['bundles'] as [{ evidence: string }];
    const entries = JSON.parse(Buffer.from(evidence, 'hex').toString()) as unknown[];
    const machine = { ...(await startMachine(platform, {}, 1)), trust: other.trust };
    return { machine, bundle: Buffer.from(JSON.stringify(entries.slice(1))) };
  }

  /** An application can have a quote made over any report data. */
  async function vouchedByApplication(platform: 'tdx' | 'sev-snp'): Promise<unknown> {
    const { machine, bundle } = await relayed(platform);
    const answer = await attest(machine, { report_data: hex(gpuBindingReportData(CHALLENGE, undefined, [bundle])) });
    return verdictOn(machine, { ...answer, gpu_evidence: [{ evidence: hex(bundle) }] });
  }

  it.each(['tdx', 'sev-snp'] as const)('is refused when it was put in on the way: %s', async (platform) => {
    const { machine, bundle } = await relayed(platform);
    const answer = await attest(machine, { gpu_challenge: hex(CHALLENGE) });
    expect(await verdictOn(machine, answer)).toMatchObject({ accepted: true });
    const changed = { ...answer, gpu_evidence: [{ evidence: hex(bundle) }] };
    expect(await verdictOn(machine, changed)).toMatchObject({ accepted: false, code: 'GPU_BINDING_MISMATCH' });
  });

  it('is refused on TDX even when the application vouches for it', async () => {
    expect(await vouchedByApplication('tdx')).toMatchObject({ accepted: false, code: 'GPU_NOT_OF_MACHINE' });
  });

  it('cannot be told apart on SEV-SNP then, and the verdict says so', async () => {
    expect(await vouchedByApplication('sev-snp')).toMatchObject({
      accepted: true,
      gpus: [{ claimed: { by: 'unknown-code' }, unproven: expect.arrayContaining(['there-at-boot', 'not-relayed']) }],
    });
  });
});

it('strangers have the GPUs attested now and then, or never', async () => {
  const ask = async ({ url }: VerifiableMachine): Promise<number> =>
    (await call(null, `${url}/attestation?gpus=true&challenge=${hex(CHALLENGE)}`)).status;
  const open = await startMachine('tdx', {}, 1);
  expect([await ask(open), await ask(open), await ask(open)]).toEqual([200, 200, 429]);
  expect(await ask(await startMachine('tdx', { gpu_evidence: false }, 1))).toBe(401);
});

/** An agent whose GPUs answer when the test lets them. */
async function withSlowGpus() {
  const { source } = testGpus(1);
  const asked: { readonly nonce: string; readonly answer: () => void }[] = [];
  const gpus: GpuSource = {
    ...source,
    collect: (nonce) =>
      new Promise((resolve) => asked.push({ nonce: hex(nonce), answer: () => resolve(source.collect(nonce)) })),
  };
  const plain = { simulatorForm: false, measuresProvisioning: false, banner: [], collateral: null };
  const agent = await startAgent({}, {}, { platform: { evidence: machineWith([]), gpus, ...plain } });
  const dispatcher = new Agent({ connect: { socketPath: agent.directory.dstackSock } });
  cleanups.push(() => dispatcher.close());
  const metrics = async (): Promise<string> => (await request('http://localhost/metrics', { dispatcher })).body.text();
  const waiting = (count: number): Promise<void> =>
    vi.waitFor(async () => expect(await metrics()).toContain(`dstack_gpu_queue_depth ${count}`), 5_000);
  const answer = async (turn: number): Promise<void> => (await vi.waitUntil(() => asked[turn], 5_000)).answer();
  return { agent, dispatcher, asked, waiting, answer };
}

it('slow GPUs are asked one nonce at a time, keep nobody beyond a deadline, and delay no quote', async () => {
  const { agent, dispatcher, asked, waiting, answer } = await withSlowGpus();
  const patient = ['01', '02'].map((byte) => onSocket(agent, '/v1/AttestGpu', { nonce: byte.repeat(32) }));
  await waiting(1);
  const hurried = await request('http://localhost/dstack.guest.v1.DstackGuest/AttestGpu', {
    dispatcher,
    method: 'POST',
    headers: { 'content-type': 'application/json', 'connect-timeout-ms': '300' },
    body: JSON.stringify({ nonce: Buffer.from(CHALLENGE).toString('base64') }),
  });
  expect(await hurried.body.text()).toMatch(/before its deadline|deadline_exceeded/);
  expect((await onSocket(agent, '/GetQuote', { report_data: '01' })).status).toBe(200);
  expect(asked).toHaveLength(1);

  await answer(0);
  await answer(1);
  expect((await Promise.all(patient)).map(({ status }) => status)).toEqual([200, 200]);
  expect(asked).toHaveLength(2);
});

it('the application waits for one stranger, however many addresses ask', async () => {
  const { agent, asked, waiting, answer } = await withSlowGpus();
  const address = agent.listeners.external?.address;
  const url = `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}/attestation?gpus=true&challenge=`;
  const strangers = [2, 3, 4, 5].map(async (host) => {
    const dispatcher = new Agent({ localAddress: `127.0.0.${host}` });
    await (await request(url + `0${host}`.repeat(32), { dispatcher })).body.dump();
    await dispatcher.close();
  });
  await waiting(3);
  const own = onSocket(agent, '/v1/AttestGpu', { nonce: hex(CHALLENGE) });
  await waiting(4);
  for (let turn = 0; turn < 5; turn++) await answer(turn);
  await Promise.all([own, ...strangers]);
  // The first had begun already.
  expect(asked.slice(1, 3).map(({ nonce }) => nonce)).toContain(hex(CHALLENGE));
});
