import { readdirSync, readFileSync } from 'node:fs';
import { request } from 'node:http';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { clock, configOf, createWorkspace, type Workspace } from '../../support/development-kms.ts';
import { portOf } from '../../support/recorded-kms.ts';

interface BrowserRequest {
  readonly browser: string;
  readonly from: 'another site' | 'own page' | 'address bar';
  readonly as: string;
  readonly to: 'address' | 'loopback' | 'name';
  readonly method: string;
  readonly headers: readonly (readonly [string, string])[];
}

const recorded = readFileSync(new URL('../../vectors/browsers.jsonl', import.meta.url), 'utf8')
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line) as BrowserRequest);
const HOSTS = { address: '192.0.2.2:8000', loopback: '127.0.0.1:8000', name: 'kms.example:8000' };
const BOOTSTRAP = '/prpc/Onboard.Bootstrap?json&domain=attacker.example';
const ROUTES = [
  '/finish',
  BOOTSTRAP,
  '/dstack.kms.v1.Onboard/Bootstrap',
  '/prpc/Onboard.GetAttestationInfo?json',
  '/prpc/Finish',
  '/status.json',
  '/grpc.health.v1.Health/Check',
];

let workspace: Workspace;
let kms: KmsApp;
beforeAll(async () => {
  workspace = createWorkspace();
  kms = createKmsApp(
    configOf(workspace, {
      auth_api: { type: 'dev' },
      onboard: { address: '127.0.0.1', port: 0, allowed_hosts: ['Listed.Example'] },
    }),
    { clock },
  );
  await kms.start();
});
afterAll(async () => kms.stop(500));

interface Answer {
  readonly status: number;
  readonly text: string;
}

async function send(
  method: string,
  path: string,
  headers: readonly (readonly [string, string])[],
  body = '',
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const flat = [...headers.flat(), ...(method === 'POST' ? ['Content-Length', String(body.length)] : [])];
    const sent = request(
      { host: '127.0.0.1', port: portOf(kms), method, path, headers: flat, agent: false },
      (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (piece: string) => (text += piece));
        response.once('end', () => resolve({ status: response.statusCode ?? 0, text }));
      },
    );
    sent.once('error', reject).end(body);
  });
}

async function replay({ method, to, headers }: BrowserRequest, path: string, host = HOSTS[to]): Promise<Answer> {
  return send(method, path, [
    ['Host', host],
    ...headers.map(([name, value]) => [name, value.replaceAll('{host}', host)] as const),
  ]);
}

const label = ({ browser, as, to }: BrowserRequest): string => `${browser}: ${as} to ${to}`;
const of = (from: BrowserRequest['from'], to: BrowserRequest['to']): BrowserRequest[] =>
  recorded.filter((entry) => entry.from === from && entry.to === to);

describe('a browser at Onboard', () => {
  it.each(
    [...of('another site', 'address'), ...of('another site', 'loopback')].map(
      (entry) => [label(entry), entry] as const,
    ),
  )('does nothing for a page of another site: %s', async (_label, entry) => {
    for (const path of ROUTES) expect((await replay(entry, path)).status, path).toBe(403);
    expect(readdirSync(workspace.keys)).toEqual(['.lock']);
  });

  it('shows a page that says to compare with a computed value, and to register nothing from there', async () => {
    const { text } = await send('GET', '/', [['Host', 'localhost']]);
    expect(text).toMatch(/Compute its measurement[^.]*register\s+that,\s+and\s+compare/);
    expect(text).toContain('Never register a value because it is shown here');
  });

  it('shows not even the page where it says that another site asks', async () => {
    for (const entry of of('another site', 'loopback'))
      expect((await replay(entry, '/')).status, label(entry)).toBe(403);
  });

  it.each(['address', 'loopback'] as const)('works for the page of Onboard itself, opened by its %s', async (to) => {
    for (const entry of of('address bar', to)) expect((await replay(entry, '/')).status, label(entry)).toBe(200);
    for (const entry of of('own page', to).filter(({ as }) => as === 'post'))
      expect((await replay(entry, '/prpc/Onboard.Finish?json')).text, label(entry)).toContain('NOT_READY');
    for (const entry of of('own page', to).filter(({ as }) => as === 'fetch'))
      expect((await replay(entry, '/finish')).status, label(entry)).toBe(409);
  });

  it('is not served under a name that anybody could have pointed here, and is told how to get in', async () => {
    for (const entry of [...of('address bar', 'name'), ...of('own page', 'name')]) {
      for (const path of ['/', ...ROUTES]) {
        const { status, text } = await replay(entry, path);
        expect(status, `${label(entry)} ${path}`).toBe(403);
        expect(text).toMatch(/IP address.*localhost.*core\.onboard\.allowed_hosts/);
      }
    }
  });

  it.each(['listed.example:8000', 'localhost:8000', 'LOCALHOST', '[::1]:8000', '[fd00::1]'])(
    'is served as %s',
    async (host) => {
      for (const entry of of('address bar', 'name'))
        expect((await replay(entry, '/', host)).status, label(entry)).toBe(200);
      for (const entry of of('own page', 'name').filter(({ as }) => as === 'post'))
        expect((await replay(entry, '/prpc/Onboard.Finish?json', host)).text, label(entry)).toContain('NOT_READY');
    },
  );
});

const SCRIPTS: readonly (readonly [string, readonly (readonly [string, string])[]])[] = [
  [
    'curl',
    [
      ['User-Agent', 'curl/7.88.1'],
      ['Accept', '*/*'],
    ],
  ],
  [
    'wget',
    [
      ['User-Agent', 'Wget/1.21.3'],
      ['Accept', '*/*'],
      ['Accept-Encoding', 'identity'],
      ['Connection', 'Keep-Alive'],
    ],
  ],
  [
    'Node',
    [
      ['accept', '*/*'],
      ['accept-language', '*'],
      ['sec-fetch-mode', 'cors'],
      ['user-agent', 'node'],
      ['accept-encoding', 'gzip, deflate'],
    ],
  ],
];

describe('a program at Onboard', () => {
  it.each(SCRIPTS)('is served under any name: %s', async (_name, headers) => {
    const named = [['Host', 'any.name.example:8000'], ...headers] as const;
    expect((await send('GET', '/finish', named)).status).toBe(409);
    expect((await send('GET', '/', named)).status).toBe(200);
    expect((await send('POST', '/prpc/Onboard.Bootstrap?json', named, '{"domain":""}')).text).toContain(
      'domain must be',
    );
  });

  it('cannot bootstrap with a GET', async () => {
    for (const method of ['GET', 'HEAD'])
      expect((await send(method, BOOTSTRAP, [['Host', 'localhost']])).status, method).toBe(400);
    expect((await send('GET', BOOTSTRAP, [['Host', 'localhost']])).text).toContain('Bootstrap takes POST only');
    expect(readdirSync(workspace.keys)).toEqual(['.lock']);
  });
});
