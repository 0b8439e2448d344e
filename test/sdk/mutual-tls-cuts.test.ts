import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { createServer } from 'node:tls';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { expect, it } from 'vitest';
import { newSvid, PAYMENTS, scratchFolder, serveOnSocket, SvidAgent } from '../support/sdk/svid-agent.ts';
import { listen } from '../support/sdk/tls-protocols.ts';

async function run(scenario: string, lifetime = 3600, env = {}): Promise<[string, unknown][]> {
  const outfile = join(scratchFolder(), 'scenarios.mjs');
  const entryPoints = [join(import.meta.dirname, '../support/sdk/cut-scenarios.ts')];
  await build({ entryPoints, outfile, bundle: true, platform: 'node', format: 'esm' });
  // The certificate's time begins when the program first asks.
  let agent: SvidAgent | undefined;
  const endpoint = await serveOnSocket((request, response) => {
    agent ??= new SvidAgent().send(newSvid(PAYMENTS, { lifetime }));
    agent.listener(request, response);
  });
  const { stdout } = await promisify(execFile)(process.execPath, [outfile, scenario, endpoint, PAYMENTS], {
    timeout: 50_000,
    env,
  });
  return Object.entries(JSON.parse(stdout));
}

const withoutError = (seen: [string, unknown][]): unknown[] =>
  seen.filter(([, outcomes]) => !/^error(,error)?$/.test(String(outcomes)));

it('a cut by either side is an error for both, and ends no program that does not listen for it', async () => {
  const seen = await run('cuts');
  expect([seen.length, withoutError(seen)]).toEqual([38, []]);
});

it("a download across a certificate's end fails", async () => {
  const seen = await run('expiry', 4);
  expect([seen.length, withoutError(seen)]).toEqual([6, []]);
});

it("a program that exits at a certificate's end still resets its connections", async () => {
  const server = createServer(newSvid(PAYMENTS).pem);
  const outcome = once(server, 'secureConnection').then(([socket]) => text(socket).catch(({ code }) => code));
  await run('exit', 4, { PEER_PORT: String(await listen(server)) });
  expect(await outcome).toBe('ECONNRESET');
});

it('a slow reader gets the whole answer of a server that has stopped since', async () => {
  const seen = await run('slowReaders');
  expect(seen.map(([, length]) => length)).toEqual(Array(8).fill(10_000));
});

it('a stop under load cuts no call that was accepted', async () => {
  const seen = await run('stop');
  expect(seen).toHaveLength(4);
  expect(seen).toEqual(seen.map(([name]) => [name, { isDrained: true, lost: 0 }]));
});
