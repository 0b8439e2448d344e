// Sends every committed input to every kind of listener, each a service in its own process. None crashes the service,
// and none leaves a connection behind.
import { fileURLToPath } from 'node:url';
import { describe, it } from 'vitest';
import { readCorpus } from '../../fuzz/engine/corpus.ts';
import { LISTENER_KINDS } from '../../fuzz/wire/kinds.ts';
import { play, type Protocol } from '../../fuzz/wire/play.ts';
import type * as Process from '../../fuzz/wire/process.ts';
import { HEALTHY, WIRE_PROTOCOLS } from '../../fuzz/wire/protocols.ts';
import { sampleOf } from '../support/sample.ts';

// Uses the compiled module, because it starts compiled modules.
const { startSubject, settled } = (await import(
  new URL('../../dist/fuzz/wire/process.js', import.meta.url).href
)) as typeof Process;

const corpusOf = (name: string): Uint8Array[] =>
  readCorpus(fileURLToPath(new URL(`../../fuzz/corpus/${name}`, import.meta.url))).map(({ bytes }) => bytes);
const SETTLE_MS = 15_000;

describe.concurrent.each(sampleOf('listeners', LISTENER_KINDS, 2))('a listener on %s', (kind) => {
  it(
    'outlives what is sent to it, answers afterwards and keeps no connection',
    { timeout: 180_000 },
    async ({ expect, onTestFinished }) => {
      const subject = await startSubject(kind);
      onTestFinished(() => subject.stop());
      const { sockets } = await subject.condition();
      for (const name of ['http1', 'http2'] satisfies Protocol[]) {
        const { probe } = WIRE_PROTOCOLS[name];
        const where = { door: subject.door, secure: kind === 'tls', protocol: name };
        await Promise.all(corpusOf(name).map((input) => play(input, where)));
        expect(subject.end()).toBeNull();
        const answer = await play(probe, where, (heard) => heard.includes(HEALTHY), SETTLE_MS);
        expect(answer.toString('latin1')).toContain(HEALTHY);
      }
      expect((await settled(subject, sockets, SETTLE_MS)).sockets).toBe(sockets);
    },
  );
});
