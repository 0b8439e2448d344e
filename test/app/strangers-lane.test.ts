// Which requests of the services reach a device in the lane of strangers. The queue's order is tested in `attester/`.
import { expect, it, onTestFinished, vi } from 'vitest';
import { QuoteService } from '../../src/attester/quote-service.ts';
import { SITE_MARK } from '../../src/lib/crypto/site-statement.ts';
import { startMachine } from '../support/cli/machines.ts';
import { post } from '../support/kms/onboard-client.ts';
import { Replica, stopAll } from '../support/kms/replica.ts';
import { call, onSocket, startAgent } from '../support/running-agent.ts';
import { TlsClient } from '../support/tls-client.ts';

const CHALLENGE = 'ab'.repeat(32);

/** The group of each request that `act` sends to a device, or `own`. */
async function groupsOf(act: () => Promise<unknown>): Promise<string[]> {
  const ask = vi.spyOn(QuoteService.prototype, 'ask');
  try {
    await act();
    return ask.mock.calls.map(([, options]) => options?.requester?.strangers ?? 'own');
  } finally {
    ask.mockRestore();
  }
}

it.each([
  [`/attestation?challenge=${CHALLENGE}`, ['anonymous']],
  [`/attestation?challenge=${CHALLENGE}&gpus=true`, ['anonymous', 'anonymous']],
  [`/attestation?challenge=${Buffer.from(SITE_MARK).toString('hex')}${CHALLENGE}`, ['site']],
  ['/attestation', ['reused']],
  ['/prpc/Worker.Info?json', ['reused']],
  ['/status.json', ['reused', 'reused']],
  ['/prpc/GetAttestationForAppKey?json&algorithm=ed25519', ['reused']],
])('a visitor of %s is a stranger', async (path, groups) => {
  const { url } = await startMachine('tdx', { tls: 'off' }, 1);
  expect(await groupsOf(() => call(null, url + path))).toEqual(groups);
});

it.each([
  ['/GetQuote', { challenge: CHALLENGE }, ['passed on']],
  ['/Attest', { challenge: CHALLENGE }, ['passed on']],
  ['/v1/Attest', { challenge: CHALLENGE }, ['passed on']],
  ['/v1/Attest', { gpu_challenge: CHALLENGE }, ['passed on', 'passed on']],
  ['/GetQuote', { report_data: CHALLENGE }, ['own']],
  ['/v1/Attest', { report_data: CHALLENGE }, ['own']],
  ['/v1/AttestGpu', { nonce: CHALLENGE }, ['own']],
  ['/GetTlsKey', { usage_ra_tls: true }, ['own']],
])('a process that calls %s with %j is %j', async (path, body, groups) => {
  const { agent } = await startMachine('tdx', { tls: 'off' }, 1);
  expect(await groupsOf(() => onSocket(agent, path, body))).toEqual(groups);
});

it('a challenge may wait for the whole deadline of its call, as in 0.4.0', async () => {
  const { url } = await startMachine('tdx', { tls: 'off' });
  const ask = vi.spyOn(QuoteService.prototype, 'ask');
  onTestFinished(() => ask.mockRestore());
  await call(null, `${url}/attestation?challenge=${CHALLENGE}`);
  expect(ask.mock.lastCall?.[1]?.requester?.waitMs).toBeGreaterThan(25_000);
});

it("the certificate of Info, whose attempts any visitor can repeat, takes a stranger's turn", async () => {
  expect(await groupsOf(() => startAgent())).toContain('reused');
});

it("the first handshake at the public port takes a stranger's turn", async () => {
  const { url } = await startMachine('tdx');
  const client = new TlsClient(Number(new URL(url).port));
  onTestFinished(() => client.close());
  expect(new Set(await groupsOf(() => client.call('Version')))).toEqual(new Set(['reused']));
});

it('a KMS that waits for its keys keeps its own places from those who ask for its measurements', async () => {
  const { port } = await Replica.onboarding([]);
  expect(await groupsOf(() => post(port, 'GetAttestationInfo', {}))).toEqual(['anonymous']);
});

it('a joining KMS does not queue with callers that have no evidence', async () => {
  onTestFinished(stopAll);
  const source = await Replica.bootstrap([]);
  const client = new TlsClient(source.port);
  onTestFinished(() => client.close());
  expect(await groupsOf(() => client.call('GetSessionEvidence', { nonce: CHALLENGE }))).toEqual(['anonymous']);
  expect((await groupsOf(() => source.join())).filter((group) => group !== 'own')).toEqual(['attested']);
});
