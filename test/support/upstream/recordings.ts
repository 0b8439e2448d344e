// The files of test/vectors/upstream: what upstream's real programs sent, measured and answered.
import { readFileSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import { TESTED_UPSTREAM_TAG } from '../../../src/lib/tested-upstream.ts';
import type { KeysFile, Launch } from './guest.ts';

export const RECORDED_BOOTS = ['tdx', 'tdx-pinned', 'sev-snp'] as const;
/** The policy names it in all recordings. */
export const CURRENT_APP_EPOCH = 2;

/** Members that differ between two runs. */
const CHANGING = new Set(['at', 'evidence', 'csr', 'signature', 'timestamp', 'ca_cert', 'url']);

export interface RecordedRequest {
  readonly target: string;
  readonly contentType: string | null;
  /** That of the caller's certificate, hex. */
  readonly evidence: string | null;
  readonly message: Readonly<Record<string, unknown>> | null;
}

export interface Exchange {
  readonly target: string;
  readonly message: object;
  readonly answer: Readonly<Record<string, unknown>>;
}

export interface RecordedBoot {
  readonly composeFile: string;
  readonly appId: string;
  readonly pin: number | null;
  readonly launch: Launch;
  readonly events: readonly (readonly [name: string, payload: string])[];
  /** Of the VMM, the boot flow and the agent, in order. */
  readonly requests: readonly RecordedRequest[];
  /** From upstream's KMS, as are the next two. */
  readonly keys: KeysFile;
  readonly certificate: { readonly appEpoch: number | null; readonly issuerKey: string };
  readonly agent: readonly Exchange[];
  /** Of the running guest, hex. */
  readonly evidence: string;
  readonly verdict: Readonly<Record<string, unknown>>;
}

export interface RecordedSealing {
  /** What the VMM sent, with the answer of upstream's KMS; null for a refusal. */
  readonly exchanges: readonly (RecordedRequest & { readonly answer: Readonly<Record<string, unknown>> | null })[];
}

interface Recordings extends Record<(typeof RECORDED_BOOTS)[number], RecordedBoot> {
  readonly 'sealing-keys': RecordedSealing;
  /** Rows of `fieldRows`, by upstream's name of a service. */
  readonly fields: { readonly services: Readonly<Record<string, readonly string[]>> };
}

const fileOf = (name: string): URL => new URL(`../../vectors/upstream/${name}.json`, import.meta.url);

/** `at` is the time of the recording, in Unix seconds. */
export function recording<N extends keyof Recordings>(name: N): Recordings[N] & { readonly at: number } {
  const { tag, ...recorded } = JSON.parse(readFileSync(fileOf(name), 'utf8'));
  expect(tag, `${name}.json is of the tested release; see CONTRIBUTING.md`).toBe(TESTED_UPSTREAM_TAG);
  return recorded;
}

/** Writes the recording under `--record`. Otherwise it must equal what the programs have done now. */
export function recordOrCompare<N extends keyof Recordings>(name: N, done: Recordings[N]): void {
  const now = { at: Math.floor(Date.now() / 1000), ...done };
  if (process.env['UPSTREAM_RECORD'] === '1')
    writeFileSync(fileOf(name), `${JSON.stringify({ tag: TESTED_UPSTREAM_TAG, ...now }, null, 1)}\n`);
  const lasting = (value: object): unknown =>
    JSON.parse(JSON.stringify(value, (key, member) => (CHANGING.has(key) && member !== null ? typeof member : member)));
  expect(lasting(now), `the programs differ from ${name}.json`).toEqual(lasting(recording(name)));
}
