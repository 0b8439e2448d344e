import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { onTestFinished } from 'vitest';
import type { Reader } from './page.js';
import { simulatedVerdict } from './simulated-verdict.js';
import { sparePort } from '../../src/cli/dev/free-port.js';

const DSTACK = fileURLToPath(new URL('../../bin/dstack.mjs', import.meta.url));

export interface LaptopFleet {
  /** Empty, as `dstack dev` wants it. Its parent is for the test's own files. */
  readonly folder: string;
  /** The changes that fit a page about real machines to this folder. A test's own changes go before them. */
  readonly own: NonNullable<Reader['own']>;
  /** Ctrl-C in the terminal of that KMS. */
  readonly interrupt: (name: string) => void;
}

/** For the pages that tell how to practise with `kms-a` to `kms-e` in one folder of `dstack dev`. */
export async function laptopFleet(): Promise<LaptopFleet> {
  const parent = mkdtempSync(join(tmpdir(), 'laptop-'));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  const folder = join(parent, 'practice');
  mkdirSync(folder);

  const own: Record<string, string | (() => string)> = {
    'accept = [': 'accept = ["simulated-evidence", ',
    ...simulatedVerdict('--collateral collateral.json --root tdx-root.pem --known-measurements images.json'),
  };
  const freePorts: Record<string, string> = {};
  for (const [index, name] of ['kms-a', 'kms-b', 'kms-c', 'kms-d', 'kms-e'].entries()) {
    const port = 12_001 + index;
    const start = `\n\n[core]\ncert_dir = "${name}"`;
    own[`rpc.port = 8000${start}\nonboard.port = 8000`] = `rpc.port = ${port}${start}\nonboard.port = ${port}`;
    own[`${name}.example.com:8000`] = `localhost:${port}`;
    own[`${name}.example.com`] = 'localhost';
    // Other tests run at the same time.
    const free = await sparePort();
    for (const before of ['localhost:', 'port = ', '--kms-port ']) freePorts[`${before}${port}`] = `${before}${free}`;
  }
  return {
    folder,
    own: { ...own, ...freePorts },
    interrupt(name) {
      const [pid] = /\d+/.exec(readFileSync(join(folder, name, '.lock'), 'utf8')) ?? [];
      process.kill(Number(pid), 'SIGINT');
    },
  };
}

/** The first root public key that a running KMS shows, read once. */
export function rootShownBy(folder: string, config: string): () => string {
  let root: string | undefined;
  return () => {
    root ??= /root public key +(\w+)/.exec(
      execFileSync(DSTACK, ['kms', 'status', '--config', config], { cwd: folder, encoding: 'utf8', stdio: 'pipe' }),
    )?.[1];
    return String(root);
  };
}
