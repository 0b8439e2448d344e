// Request, Response and HTTP/2 differ between releases of Node. So this runs on the pinned one, and on each other one of the PATH.
import { execFile } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { expect, it } from 'vitest';
import { newSvid, PAYMENTS, scratchFolder, serveOnSocket, STRANGER, SvidAgent } from '../support/sdk/svid-agent.js';

const onPath = (process.env['PATH'] ?? '').split(delimiter).map((folder) => join(folder, 'node'));
const NODES = [...new Set([process.execPath, ...onPath.filter(existsSync)].map((path) => realpathSync(path)))];
const UNAVAILABLE = 14;

it.each(NODES)('fetch and grpc-js work on %s', async (node) => {
  const outfile = join(scratchFolder(), 'scenarios.cjs');
  const entryPoints = [join(import.meta.dirname, '../support/sdk/library-scenarios.ts')];
  await build({ entryPoints, outfile, bundle: true, platform: 'node', target: 'node18' });
  const endpoint = await serveOnSocket(new SvidAgent().send(newSvid(PAYMENTS)).listener);
  const { stdout } = await promisify(execFile)(node, [outfile, endpoint, PAYMENTS, STRANGER], { timeout: 50_000 });
  expect(JSON.parse(stdout)).toEqual({
    grpc: PAYMENTS,
    grpcToAnother: UNAVAILABLE,
    stream: 'a stream',
    redirect: 'sent twice',
    toAnother: 'TypeError',
    aborted: 'AbortError',
    cut: ['TypeError', UNAVAILABLE],
  });
});
