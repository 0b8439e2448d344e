import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { decodeJwt } from 'jose';
import { Agent, request } from 'undici';
import { expect, it, onTestFinished } from 'vitest';
import { call } from '../support/running-agent.ts';
import { rootCaOf, SOON, TokenServices, urlOf } from '../support/token-services.ts';
import { WITH_HEADER, workloadApiOn } from '../support/workload-api-client.ts';

it('no token reaches a log, metric, trace or audit file of the KMS or the agent', async () => {
  let traces = '';
  const collector = createServer(async (incoming, response) => {
    const body = await text(incoming);
    traces += body;
    response.end('{}');
  });
  await once(collector.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => collector.close().closeAllConnections());
  const services = await TokenServices.create('https://tokens.example.com', {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
  });
  const kms = await services.addReplica();
  const agent = await services.addGuest('shop');

  const api = workloadApiOn(agent.socket);
  const getToken = async () => (await call(agent.socket, 'http://localhost/GetToken', { audience: 'vault' })).json;
  const token = String((await getToken())['token']);
  const { svids } = await api.fetchJWTSVID({ audience: ['a', 'b'] }, WITH_HEADER);
  const tokens = [token, svids[0]?.svid ?? '', readFileSync(agent.tokenFile, 'utf8')];
  await api.validateJWTSVID({ audience: 'vault', svid: token }, WITH_HEADER);

  // The failures in which a token is at hand: a wrong one, swapped arguments, a file that cannot be written, a revocation.
  for (const wrong of [
    { audience: 'other', svid: token },
    { audience: 'vault', svid: `${token}A` },
    { audience: token, svid: 'vault' },
  ])
    await expect(api.validateJWTSVID(wrong, WITH_HEADER)).rejects.toThrow('invalid_argument');
  expect((await call(agent.socket, 'http://localhost/GetToken', { audience: token })).status).toBe(400);
  rmSync(agent.tokenFile);
  mkdirSync(agent.tokenFile);
  await expect.poll(agent.output, SOON).toContain('the token file cannot be written');
  services.revoke(agent);
  await expect.poll(getToken, SOON).toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });

  const dispatcher = new Agent({ connect: { ca: rootCaOf(kms) } });
  const scrape = async (url: string) => (await request(`${url}/metrics`, { dispatcher })).body.text();
  const [kmsMetrics, agentMetrics] = [await scrape(urlOf(kms)), await scrape(`http://127.0.0.1:${agent.metricsPort}`)];
  await dispatcher.close();
  // They export their last spans as they end.
  await agent.kill('SIGTERM');
  await kms.kill('SIGTERM');
  const audit = readdirSync(join(kms.workspace.keys, 'audit'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name), 'latin1'))
    .join('');

  // The start of every token's header, so that those which this test never saw count too.
  const parts = [token.slice(0, 20), ...tokens.flatMap((each) => each.split('.').slice(1))];
  const spellings = parts.flatMap((part) => [part, Buffer.from(part).toString('hex')]);
  for (const [name, output, proofs] of [
    ['log of the KMS', kms.output(), ['IssueJwtSvid']],
    ['log of the agent', agent.output(), ['GetToken', 'ValidateJWTSVID', 'no new token']],
    ['metrics of the KMS', kmsMetrics, ['IssueJwtSvid']],
    ['metrics of the agent', agentMetrics, ['GetToken']],
    ['traces', traces, ['IssueJwtSvid', 'GetToken', 'FetchJWTSVID']],
    ['audit log', audit, tokens.map((each) => String(decodeJwt(each).jti))],
  ] as const) {
    const among = (texts: readonly string[]) => texts.filter((each) => output.includes(each));
    expect(among(proofs), name).toEqual(proofs);
    expect(among(spellings), name).toEqual([]);
  }
}, 180_000);
