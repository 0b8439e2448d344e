import { mkdtempSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach } from 'vitest';
import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import type { FetchOptions } from '../../../src/cli/collateral/fetch.ts';
import type { OnlinePlaces } from '../../../src/cli/online-sources.ts';
import { pccsAnswer } from '../attestation/pccs-answers.ts';
import { type FakeServer, startFakeServer } from '../http-fake.ts';
import { NOW, pki, WANTED } from '../signed-collateral.ts';

export const FMSPC = Buffer.from(WANTED.fmspc).toString('hex').toUpperCase();

/** A new one for each test. */
export let directory: string;
/** File in it: the root that `signedCollateral` is signed under. */
export let root: string;
/** Servers that are closed after the test. */
export const fakes: FakeServer[] = [];

/** Sets these up for each test of the file that calls it. */
export function useFixture(): void {
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'collateral-command-'));
    root = file('root.der', pki.root);
  });
  afterEach(() => fakes.splice(0).forEach((fake) => fake.close()));
}

export function file(name: string, content: string | Uint8Array): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

/** The world of a command: real files, the time given, and its output kept. */
export function io(now = NOW) {
  const lines: string[] = [];
  const errors: string[] = [];
  return {
    lines,
    errors,
    readFile: (path: string) => readFile(path),
    now: () => now,
    out: (line: string) => lines.push(line),
    err: (line: string) => errors.push(line),
  };
}

/** Address of a service that has this collateral and no other. */
export async function pccs(collateral: QuoteCollateral): Promise<string> {
  const fake = await startFakeServer();
  fakes.push(fake);
  fake.respond = ({ url = '' }, response) => {
    // The simulator answers only for its own kind of platform.
    const own = /"fmspc":"(\w+)"/.exec(collateral.tcbInfo)?.[1] ?? FMSPC;
    const { status, headers, body } = pccsAnswer(collateral, url.replace(own, FMSPC));
    response.writeHead(status, headers).end(body);
  };
  return fake.url;
}

export function places(...pccsUrls: string[]): OnlinePlaces {
  return { pccsUrls, certificateHosts: [], amdKdsUrl: 'http://127.0.0.1:9/vcek/v1' };
}

/** `dstack collateral fetch` without any option. */
export const NO_OPTIONS: FetchOptions = {
  fmspc: null,
  ca: null,
  tee: 'tdx',
  evidence: null,
  snpProduct: null,
  chipId: null,
  tcb: null,
  places: places(),
  roots: [],
  out: null,
  cacheDir: null,
  recording: null,
};
