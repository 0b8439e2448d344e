import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { expect, it } from 'vitest';
import { newSvid, PAYMENTS, scratchFolder, serveOnSocket, STRANGER, SvidAgent } from '../support/sdk/svid-agent.ts';

const UNAVAILABLE = 14;

it('fetch and grpc-js work', async () => {
  const outfile = join(scratchFolder(), 'scenarios.cjs');
  const entryPoints = [join(import.meta.dirname, '../support/sdk/library-scenarios.ts')];
  await build({ entryPoints, outfile, bundle: true, platform: 'node' });
  const endpoint = await serveOnSocket(new SvidAgent().send(newSvid(PAYMENTS)).listener);
  const { stdout } = await promisify(execFile)(process.execPath, [outfile, endpoint, PAYMENTS, STRANGER], {
    timeout: 50_000,
  });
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
