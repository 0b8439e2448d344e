import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { judgeEvidence } from '../../../src/attestation/index.ts';
import { PLATFORMS, startMachine, type VerifiableMachine, verify } from '../../support/cli/machines.ts';
import { call } from '../../support/running-agent.ts';

const challenge = randomBytes(32).toString('hex');
const FRESH = /passed +challenge +the evidence was made for this question/;

async function serve(answer: (challenge: string) => Promise<unknown>): Promise<string> {
  const server = createServer(({ url = '' }, response) => {
    const given = new URL(url, 'http://localhost').searchParams.get('challenge') ?? '';
    void (async () => answer(given))().then(
      (body) => response.end(JSON.stringify(body)),
      () => response.writeHead(500).end(),
    );
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function save({ agent }: VerifiableMachine, answer: unknown): string {
  const file = join(agent.directory.path, 'answer.json');
  writeFileSync(file, JSON.stringify(answer));
  return file;
}

it.each(PLATFORMS)('on %s, an answer passes for its own challenge only, live and saved', async (platform) => {
  const machine = await startMachine(platform);
  const client = new DstackClient(machine.agent.directory.dstackSock);
  const live = await verify(machine, await serve((given) => client.answerChallenge(given)));
  expect([live.status, live.lines.join('\n')]).toEqual([0, expect.stringMatching(FRESH)]);
  const recorded = await client.answerChallenge(challenge);
  expect((await verify(machine, await serve(async () => recorded))).lines[0]).toMatch(/^REFUSED REPORT_DATA_MISMATCH/);
  for (const answer of [recorded, (await call(null, `${machine.url}/attestation?challenge=${challenge}`)).json]) {
    const saved = await verify(machine, save(machine, answer), { challenge });
    expect([saved.status, saved.lines.join('\n')]).toEqual([0, expect.stringMatching(FRESH)]);
    const other = await verify(machine, save(machine, answer), { challenge: 'ab'.repeat(32) });
    expect([other.status, other.lines[0]]).toEqual([1, expect.stringContaining('not made for this challenge')]);
  }
});

it('an answer with GPUs shows its challenge, whether or not they are judged', async () => {
  const machine = await startMachine('tdx', {}, 1);
  const file = save(machine, (await call(null, `${machine.url}/attestation?gpus=true&challenge=${challenge}`)).json);
  for (const gpus of [null, '1']) {
    expect((await verify(machine, file, { challenge, gpus })).lines.join('\n')).toMatch(FRESH);
    expect((await verify(machine, file, { challenge: 'ab'.repeat(32), gpus })).status).toBe(1);
  }
});

it.each([
  ['the raw challenge', (given: string) => Buffer.from(given, 'hex')],
  ['the raw challenge', (given: string) => given],
  ["the challenge's hash without a tag", (given: string) => createHash('sha512').update(given, 'hex').digest()],
])('a service that attests %s is told why that is unsafe', async (mistake, reportDataOf) => {
  const machine = await startMachine('tdx');
  const client = new DstackClient(machine.agent.directory.dstackSock);
  const { status, lines } = await verify(machine, await serve((given) => client.attest(reportDataOf(given))));
  expect(status).toBe(1);
  expect(lines[0]).toContain(`REFUSED REPORT_DATA_MISMATCH: the service attested ${mistake}`);
  expect(lines[0]).toMatch(/application's keys.*answerChallenge/);
});

it('a challenge that would not be checked is a mistake', async () => {
  const machine = await startMachine('tdx');
  const answer = await new DstackClient(machine.agent.directory.dstackSock).answerChallenge(challenge);
  const file = save(machine, answer);
  for (const given of [{ challenge: '' }, { challenge: '00'.repeat(65) }, { challenge, reportData: '00' }])
    expect((await verify(machine, file, given)).status).toBe(2);
  expect((await verify(machine, machine.url, { challenge })).status).toBe(2);
  const gpus = { challenge: randomBytes(32), bundles: [Buffer.from('[]')], bootRecord: null };
  for (const options of [
    ...['', undefined, null, 'xy'].map((value) => ({ expected: { challenge: value as string } })),
    { expected: { challenge, reportData: '00' } },
    { expected: { challenge }, gpus },
  ])
    await expect(
      judgeEvidence(Buffer.from(JSON.stringify(answer)), { at: new Date(), ...options }),
    ).rejects.toMatchObject({
      code: 'USAGE',
    });
});
