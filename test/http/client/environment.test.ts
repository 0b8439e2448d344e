import { expect, it } from 'vitest';
import { proxyOfEnvironment } from '../../../src/http/client/environment.ts';
import { startAgent } from '../../support/running-agent.ts';

const https = (host: string): Parameters<NonNullable<ReturnType<typeof proxyOfEnvironment>>['bypasses']>[0] => ({
  host,
  port: 443,
  scheme: 'https',
});

it.each([
  [{}, null],
  [{ HTTPS_PROXY: '' }, null],
  [{ HTTPS_PROXY: 'socks5://proxy:1080' }, null],
  [{ ALL_PROXY: 'http://proxy:3128' }, { kind: 'tcp', host: 'proxy', port: 3128, authorization: null }],
  [
    { HTTPS_PROXY: 'proxy:3128', ALL_PROXY: 'http://other:1' },
    { kind: 'tcp', host: 'proxy', port: 3128 },
  ],
  [
    { HTTPS_PROXY: 'http://a:1', https_proxy: 'http://b:2' },
    { host: 'b', port: 2 },
  ],
  [{ HTTPS_PROXY: 'http://me:p%40ss@proxy:3128' }, { authorization: `Basic ${btoa('me:p@ss')}` }],
  [{ HTTPS_PROXY: 'vsock://3:3128' }, { kind: 'vsock', cid: 3, port: 3128 }],
  [{ HTTPS_PROXY: 'unix:/run/relay.sock' }, { kind: 'unix', path: '/run/relay.sock' }],
])('%j names %j', (environment, address) => {
  const found = proxyOfEnvironment(environment)?.address ?? null;
  if (address === null) expect(found).toBe(null);
  else expect(found).toMatchObject(address);
});

it('leaves out what NO_PROXY lists, and http:// URLs', () => {
  const proxy = proxyOfEnvironment({
    HTTPS_PROXY: 'http://proxy:3128',
    NO_PROXY: 'example.com, .lan,10.0.0.0/8,192.0.2.1,fd00::/8',
  });
  const direct = ['example.com', 'KMS.example.com', 'kms.lan', '10.1.2.3', '192.0.2.1', 'fd00::1'];
  const through = ['notexample.com', 'example.org', '11.0.0.1', '192.0.2.2', 'fe00::1'];
  for (const host of direct) expect(proxy?.bypasses(https(host)), host).toBe(true);
  for (const host of through) expect(proxy?.bypasses(https(host)), host).toBe(false);
  expect(proxy?.bypasses({ ...https('example.org'), scheme: 'http' })).toBe(true);
  expect(proxyOfEnvironment({ HTTPS_PROXY: 'http://proxy', NO_PROXY: '*' })?.bypasses(https('a'))).toBe(true);
});

it('the agent says that it ignores a proxy, without its password', async () => {
  let logged = '';
  const write = (fields: object, message: string): void => void (logged += JSON.stringify([fields, message]));
  const environment = { HTTPS_PROXY: 'socks5://me:hunter2@proxy:1080' };
  await startAgent({}, {}, { environment, log: { info: write, warn: write, error: write } });
  expect(logged).toContain('HTTPS_PROXY is ignored');
  expect(logged).not.toContain('hunter2');
});

it.each([
  ['50%off', '50%off'],
  ['50%25off', '50%off'],
  ['p@ss', 'p@ss'],
  ['p%40ss%231', 'p@ss#1'],
  ['grüße', 'grüße'],
])('takes the password %s as curl does', (written, password) => {
  const authorization = `Basic ${Buffer.from(`svc:${password}`).toString('base64')}`;
  expect(proxyOfEnvironment({ HTTPS_PROXY: `http://svc:${written}@proxy:3128/` })?.address).toEqual({
    kind: 'tcp',
    host: 'proxy',
    port: 3128,
    authorization,
  });
});

it.each(['p@hunter2#1', 'p@hunter2/1', 'p@hunter2?1', 'p@hunter2\\1', '123/hunter2', 'hunter2#'])(
  'takes no piece of the password %s for the host, and names the remedy',
  (password) => {
    const problems: string[] = [];
    const environment = { HTTPS_PROXY: `svc:${password}@proxy:3128` };
    expect(proxyOfEnvironment(environment, (problem) => problems.push(problem))).toBeNull();
    expect(problems).toEqual([expect.stringContaining('percent-encoded')]);
    expect(problems.join()).not.toContain('hunter2');
  },
);
