import { createServer } from 'node:http';
import { connect as connectTls } from 'node:tls';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { describe, expect, it } from 'vitest';
import { verifyCertificate } from '../../support/attestation/certificate-evidence.ts';
import { cleanups } from '../../support/cleanups.ts';
import { agentDirectory, call, type RunningAgent, startAgent, verifier } from '../../support/running-agent.ts';

function placeOf({ listeners }: RunningAgent): string {
  const address = listeners.external?.address;
  return `127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`;
}

async function textOf(url: string): Promise<{ readonly status: number; readonly text: string }> {
  const { statusCode, body } = await request(url);
  return { status: statusCode, text: await body.text() };
}

describe('HTTP and HTTPS on one port', () => {
  const PORTS = { ports: [{ port: 80, pp: false }], restrict_mode: true };

  it('the gateway finds the port policy over HTTP, a verifier the evidence over HTTPS', async () => {
    const running = await startAgent({ compose: { port_policy: PORTS } });
    const { json } = await call(null, `http://${placeOf(running)}/prpc/Info?json`, {});
    const { app_compose } = JSON.parse(String(json['tcb_info'])) as { readonly app_compose: string };
    expect(JSON.parse(app_compose)).toMatchObject({ port_policy: PORTS });
    expect((await call(null, `https://${placeOf(running)}/attestation`)).json['app_id']).toBe(json['app_id']);
  });

  it('shares one certificate with evidence between the first clients', async () => {
    const running = await startAgent();
    const port = Number(placeOf(running).split(':')[1]);
    const certificate = (): Promise<Buffer> =>
      new Promise((resolve, reject) => {
        const socket = connectTls({ port, rejectUnauthorized: false }, () => {
          resolve(socket.getPeerCertificate().raw);
          socket.destroy();
        }).on('error', reject);
      });
    const [one, two] = await Promise.all([certificate(), certificate()]);
    expect(one.equals(two)).toBe(true);
    expect((await verifyCertificate(Uint8Array.from(one), verifier)).variant).toBe('dstack-tdx');
  });
});

describe('what the compose file opens', () => {
  it('is closed unless it says so', async () => {
    const running = await startAgent();
    for (const path of ['metrics', 'logs/web'])
      expect((await textOf(`http://${placeOf(running)}/${path}`)).status, path).toBe(404);
    expect((await call(null, `http://${placeOf(running)}/status.json`)).json).toMatchObject({
      system: null,
      shows_logs: false,
    });
  });

  it.each([
    [{}, true],
    [{ public_tcbinfo: false }, false],
  ])('with %j, the file itself is public: %s', async (setting, isPublic) => {
    const running = await startAgent({ compose: { docker_compose_file: '# a private remark', ...setting } });
    for (const path of ['prpc/Info?json', 'prpc/v1/Info?json']) {
      const { status, text } = await textOf(`http://${placeOf(running)}/${path}`);
      expect([status, text.includes('a private remark')], path).toEqual([200, isPublic]);
    }
  });

  it('public_sysinfo: figures of the machine, for Prometheus', async () => {
    const running = await startAgent({ compose: { public_sysinfo: true } });
    const { text } = await textOf(`http://${placeOf(running)}/metrics`);
    expect(text).toMatch(/^# TYPE system_memory_total gauge\nsystem_memory_total [1-9]\d+$/m);
    expect(text).toMatch(/^disk_total_size\{name="[^"]+",mount_point="\/"\} [1-9]\d+$/m);
  });
});

/** One piece of a log as the container engine sends it. */
function piece(channel: number, text: string): Buffer {
  const header = Buffer.from([channel, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(Buffer.byteLength(text), 4);
  return Buffer.concat([header, Buffer.from(text)]);
}

describe('public_logs', () => {
  /** An agent beside an engine that has one container, `web`. */
  async function start(): Promise<{
    readonly url: string;
    readonly asked: readonly string[];
    /** Resolves when the engine has lost its reader. */
    readonly left: Promise<void>;
    readonly app: RunningAgent['app'];
  }> {
    const engineSocket = join(agentDirectory().path, 'docker.sock');
    const asked: string[] = [];
    let leave = (): void => undefined;
    const left = new Promise<void>((resolve) => (leave = resolve));
    const engine = createServer((incoming, response) => {
      const url = new URL(incoming.url ?? '', 'http://engine');
      asked.push(`${url.pathname}${url.search}`);
      if (url.pathname === '/containers/quiet/logs') {
        response.writeHead(501).end('{"message":"configured logging driver does not support reading"}');
        return;
      }
      if (url.pathname !== '/containers/web/logs') {
        response.writeHead(404).end('{"message":"No such container"}');
        return;
      }
      response.once('close', leave);
      response.write(piece(1, 'one\n'));
      response.write(piece(2, '\u001b[31mtwo\u001b[0m\n'));
      if (url.searchParams.get('follow') !== 'true') response.end();
    }).listen(engineSocket);
    cleanups.push(() => {
      engine.close();
      engine.closeAllConnections();
    });
    const running = await startAgent({ compose: { public_logs: true } }, {}, { engineSocket });
    return { url: `http://${placeOf(running)}/logs`, asked, left, app: running.app };
  }

  it('shows what a container wrote, in the form asked for', async () => {
    const { url, asked } = await start();
    expect((await textOf(`${url}/web`)).text).toBe(
      '{"channel":"stdout","message":"b25lCg=="}\n{"channel":"stderr","message":"G1szMW10d28bWzBtCg=="}\n',
    );
    expect((await textOf(`${url}/web?text&bare&timestamps&tail=20&since=100`)).text).toBe('one\ntwo\n');
    expect(asked).toEqual([
      '/containers/web/logs?stdout=true&stderr=true&since=0&until=0&follow=false&timestamps=false&tail=1000',
      '/containers/web/logs?stdout=true&stderr=true&since=100&until=0&follow=false&timestamps=true&tail=20',
    ]);
  });

  it('streams over HTTP/2 too', async () => {
    const { url } = await start();
    const dispatcher = new Agent({ allowH2: true, connect: { rejectUnauthorized: false } });
    cleanups.push(() => dispatcher.destroy());
    const { body } = await request(`${url.replace('http:', 'https:')}/web?text&bare`, { dispatcher });
    expect(await body.text()).toBe('one\ntwo\n');
  });

  it.each([
    ['web?since=yesterday', 200, '{"error":"Invalid since"}'],
    ['web?until=1w', 200, '{"error":"Invalid until"}'],
    ['web?follow=perhaps', 422, '{"error":"follow must be true or false"}'],
    ['other', 404, '{"error":"There is no such container"}'],
    ['quiet', 404, '{"error":"The logging driver of this container keeps no log to read"}'],
  ])('%s is %i', async (path, status, text) => {
    const { url } = await start();
    expect(await textOf(`${url}/${path}`)).toEqual({ status, text });
  });

  it('asks the engine for nothing but logs, whatever the name', async () => {
    const { url, asked } = await start();
    for (const name of ['..%2f..%2finfo%3f', 'web%2fjson%23', 'web/json', '', '-x'])
      expect((await textOf(`${url}/${name}`)).status, name).toBe(404);
    expect(asked).toEqual([]);
  });

  it('lets go of the engine when a reader leaves', async () => {
    const { url, left } = await start();
    const reader = new Agent();
    const { body } = await request(`${url}/web?follow&text&bare`, { dispatcher: reader });
    for await (const chunk of body) {
      expect(String(chunk)).toContain('one');
      break;
    }
    await reader.destroy();
    await left;
  });

  it('ends followed logs when the agent stops', async () => {
    const { url, app } = await start();
    const { body } = await request(`${url}/web?follow&text&bare`);
    const [text] = await Promise.all([body.text(), app.stop(60_000)]);
    expect(text).toBe('one\ntwo\n');
  });
});
