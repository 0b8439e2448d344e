import { join } from 'node:path';
import { minimise, replaceCorpus } from '../engine/corpus.ts';
import { WireCampaign } from './campaign.ts';
import { type Condition, LISTENER_KINDS, type ListenerKind } from './kinds.ts';
import type { WireResult } from './order.ts';
import type { Protocol } from './play.ts';
import { WIRE_PROTOCOLS } from './protocols.ts';

/**
 * Milliseconds until connections count as kept. A request may take up to 60 s to arrive, and its connection lasts as long.
 */
const SETTLE_MS = 75_000;

export interface WireRun {
  /** Folder of `corpus/` and `findings/`. */
  readonly folder: string;
  readonly seed: number;
  readonly durationMs: number;
  /** One kind of listener; null for all, concurrently. */
  readonly listener: string | null;
  /** True to write the corpus back: the shortest input for each kind of answer. */
  readonly update: boolean;
}

/**
 * Sends inputs to listeners of every kind, each in its own process. Returns a row of text for each, and the findings.
 */
export async function fuzzWire(
  name: Protocol,
  { folder, seed, durationMs, listener, update }: WireRun,
): Promise<{ readonly rows: readonly string[]; readonly findings: readonly string[] }> {
  const kinds = LISTENER_KINDS.filter((kind) => listener === null || kind === listener);
  if (kinds.length === 0) throw new Error(`a listener is one of ${LISTENER_KINDS.join(' ')}`);
  const corpus = join(folder, 'corpus', name);
  const order = {
    protocol: WIRE_PROTOCOLS[name],
    corpus,
    findings: join(folder, 'findings', name),
    seed,
    durationMs,
    settleMs: SETTLE_MS,
  };
  const results = await Promise.all(
    kinds.map(async (kind) => ({ kind, result: await WireCampaign.run({ ...order, kind }) })),
  );
  if (update) replaceCorpus(corpus, shortest(results.map(({ result }) => result.inputs)));
  return {
    rows: results.map(({ kind, result }) => tableRow(name, kind, result)),
    findings: results.flatMap(({ kind, result }) => result.findings.map((finding) => `${name} on ${kind}: ${finding}`)),
  };
}

/** One input for each kind of answer, from any listener. */
function shortest(found: readonly WireResult['inputs'][]): Uint8Array[] {
  const seen = new Set<string>();
  const signatures = new Map(
    found.flatMap((inputs) => [...inputs].map(([signature, input]) => [input, signature] as const)),
  );
  return minimise([...signatures.keys()], (input) => {
    const signature = signatures.get(input) ?? '';
    return !seen.has(signature) && seen.add(signature).size > 0;
  });
}

function tableRow(
  name: Protocol,
  kind: ListenerKind,
  { executions, answersBefore, answersAfter, fresh, early, end, findings }: WireResult,
): string {
  const sizes = (of: (condition: Condition) => number): string =>
    [fresh, early, end].map((condition) => (condition === null ? '–' : String(of(condition)))).join(' → ');
  const mib = (bytes: number): number => Math.round(bytes / 1024 / 1024);
  return `| ${name} on ${kind} | ${executions} executions | answers ${answersBefore} → ${answersAfter} | sockets ${sizes(({ sockets }) => sockets)} | descriptors ${sizes(({ descriptors }) => descriptors)} | live MiB ${sizes(({ live }) => mib(live))} | RSS MiB ${sizes(({ resident }) => mib(resident))} | findings ${findings.length} |`;
}
