// Cuts and stops depend on Node's internals. So they run on the pinned Node, and on each other one of the PATH.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, realpathSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { createServer } from 'node:tls';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { describe, expect, it } from 'vitest';
import { newSvid, PAYMENTS, scratchFolder, serveOnSocket, SvidAgent } from '../support/sdk/svid-agent.js';
import { listen } from '../support/sdk/tls-protocols.js';

const onPath = (process.env['PATH'] ?? '').split(delimiter).map((folder) => join(folder, 'node'));
const NODES = [...new Set([process.execPath, ...onPath.filter(existsSync)].map((path) => realpathSync(path)))];

async function run(node: string, scenario: string, lifetime = 3600, env = {}): Promise<[string, unknown][]> {
  const outfile = join(scratchFolder(), 'scenarios.mjs');
  const entryPoints = [join(import.meta.dirname, '../support/sdk/cut-scenarios.ts')];
  await build({ entryPoints, outfile, bundle: true, platform: 'node', format: 'esm', target: 'node18' });
  // The certificate's time begins when the program first asks.
  let agent: SvidAgent | undefined;
  const endpoint = await serveOnSocket((request, response) => {
    agent ??= new SvidAgent().send(newSvid(PAYMENTS, { lifetime }));
    agent.listener(request, response);
  });
  const { stdout } = await promisify(execFile)(node, [outfile, scenario, endpoint, PAYMENTS], { timeout: 50_000, env });
  return Object.entries(JSON.parse(stdout));
}

const withoutError = (seen: [string, unknown][]): unknown[] =>
  seen.filter(([, outcomes]) => !/^error(,error)?$/.test(String(outcomes)));

describe.each(NODES)('on %s', (node) => {
  it('a cut by either side is an error for both, and ends no program that does not listen for it', async () => {
    const seen = await run(node, 'cuts');
    expect([seen.length, withoutError(seen)]).toEqual([38, []]);
  });

  it("a download across a certificate's end fails", async () => {
    const seen = await run(node, 'expiry', 4);
    expect([seen.length, withoutError(seen)]).toEqual([6, []]);
  });

  it("a program that exits at a certificate's end still resets its connections", async () => {
    const server = createServer(newSvid(PAYMENTS).pem);
    const outcome = once(server, 'secureConnection').then(([socket]) => text(socket).catch(({ code }) => code));
    await run(node, 'exit', 4, { PEER_PORT: String(await listen(server)) });
    expect(await outcome).toBe('ECONNRESET');
  });

  it('a slow reader gets the whole answer of a server that has stopped since', async () => {
    const seen = await run(node, 'slowReaders');
    expect(seen.map(([, length]) => length)).toEqual([10_000, 10_000, 10_000, 10_000]);
  });

  it('a stop under load cuts no call that was accepted', async () => {
    const seen = await run(node, 'stop');
    expect(seen).toHaveLength(4);
    expect(seen).toEqual(seen.map(([name]) => [name, { isDrained: true, lost: 0 }]));
  });
});
