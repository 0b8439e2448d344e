import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import type { Log } from '../../src/lib/log/log.ts';
import { startRelay } from '../../src/cli/relay/relay.ts';
import { openTunnels } from '../../src/http/client/tunnel.ts';

export interface TestRelay {
  /** Of its unix socket. */
  readonly path: string;
  readonly open: ReturnType<typeof openTunnels>;
  /** What it wrote to its log: messages with their destinations. */
  readonly log: readonly string[];
  stop(): Promise<void>;
}

/** A relay to these destinations on a unix socket. Ends with the test. */
export async function startTestRelay(allowed: readonly string[], maxConnections = 16): Promise<TestRelay> {
  const folder = mkdtempSync(join(tmpdir(), 'relay-'));
  const path = join(folder, 'relay.sock');
  const log: string[] = [];
  const write = (fields: { readonly destination?: string }, message: string): void =>
    void log.push(`${message}: ${fields.destination}`);
  const relay = await startRelay({
    address: { kind: 'unix', path },
    allowed: new Set(allowed),
    maxConnections,
    openVsock: () => {
      throw new Error('no vsock here');
    },
    log: { info: write, warn: write, error: write } satisfies Log,
  });
  onTestFinished(async () => {
    await relay.stop();
    rmSync(folder, { recursive: true });
  });
  const open = openTunnels({ kind: 'unix', path }, () => Promise.reject(new Error('no vsock here')));
  return { path, open, log, stop: () => relay.stop() };
}
