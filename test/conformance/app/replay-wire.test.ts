import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type FixtureSimulator, startFixtureSimulator } from '../../../src/cli/simulator/fixture-simulator.ts';
import {
  exchangeRaw,
  type RecordedExchange,
  recordedExchanges,
  requestBytes,
  type WireAnswer,
} from '../../support/app/wire-recording.ts';
import { capturePath } from '../../support/conformance.ts';

/** Position of the report data in both quotes (TDX quote version 4), in hex digits. */
const REPORT_DATA = { from: 568 * 2, to: 632 * 2 };

/** SHA-256 of the PPID in the PCK certificate of the recorded quote. */
const DEVICE_ID = 'c07347d88ac7ef3d42d02ceb80a0e3ac66981cf7382f72d0692ec591ea58cf1f';

/** Upstream's agent drops the argument of these calls, and gives a key that others get too. */
const REFUSED: Readonly<Record<string, string>> = {
  'key-10': 'unknown field `unknown`',
  'keyq-03': 'path is missing or empty',
  'keyq-05': 'path is missing or empty',
};

const EXCHANGES = recordedExchanges();

const directory = mkdtempSync(join(tmpdir(), 'replay-'));
let simulator: FixtureSimulator;

beforeAll(async () => {
  simulator = await startFixtureSimulator({ fixture: capturePath('guest-agent'), listen: directory });
});

afterAll(async () => {
  await simulator.stop(1000);
  rmSync(directory, { recursive: true });
});

describe('exchanges recorded from the existing guest agent', () => {
  it('are all there', () => {
    const count = (sock: string): number => EXCHANGES.filter((exchange) => exchange.sock === sock).length;
    expect([count('dstack'), count('tappd'), count('external'), count('guest')]).toEqual([152, 45, 6, 3]);
  });

  it.each(EXCHANGES.map((exchange) => [`${exchange.sock} ${exchange.id}`, exchange] as const))(
    '%s',
    async (_name, exchange) => {
      const answer = await exchangeRaw(join(directory, `${exchange.sock}.sock`), requestBytes(exchange));
      const refusal = REFUSED[exchange.id];
      if (refusal !== undefined)
        return expect([answer.status, json(answer.body)['error']]).toEqual([400, expect.stringContaining(refusal)]);
      expect(answer.status).toBe(exchange.status);
      if (exchange.rule === 'status') return;
      expect(answer.contentType).toBe(exchange.answer_type);
      compare(exchange, answer, Buffer.from(exchange.answer_hex, 'hex'));
    },
  );
});

function compare(exchange: RecordedExchange, answer: WireAnswer, recorded: Buffer): void {
  const isJson = exchange.answer_type === 'application/json';
  switch (exchange.rule) {
    case 'exact':
      expect(answer.body.toString('hex')).toBe(recorded.toString('hex'));
      break;
    case 'shape':
      // Binary answers under this rule contain only masked strings.
      if (isJson) compareShape(exchange, json(answer.body), json(recorded));
      else expect(answer.body.length).toBeGreaterThan(0);
      break;
    case 'text':
      expect(json(answer.body)['error']).toBe(json(recorded)['error']);
      break;
    case 'error':
      expect(json(answer.body)['error']).toEqual(expect.stringMatching(/./));
      break;
    case 'status':
      break;
  }
}

function compareShape(
  { mask }: RecordedExchange,
  answer: Record<string, unknown>,
  recorded: Record<string, unknown>,
): void {
  // Our GetQuoteResponse ends with the registers, which stand right before the report data in a quote.
  const registers = 'quote' in recorded && 'attestation' in recorded ? ['rtmr0', 'rtmr1', 'rtmr2', 'rtmr3'] : [];
  expect(Object.keys(answer)).toEqual([...Object.keys(recorded), ...registers]);
  expect(registers.map((name) => answer[name]).join('')).toBe(
    String(recorded['quote']).slice(REPORT_DATA.from - registers.length * 96, REPORT_DATA.from),
  );
  for (const [key, value] of Object.entries(recorded)) {
    // Since upstream dstack 0.6.8, the id is that of the device in the quote.
    if (key === 'device_id') expect(answer[key]).toBe(DEVICE_ID);
    else if (!mask.includes(key)) expect({ [key]: answer[key] }).toEqual({ [key]: value });
    else expect(typeof answer[key]).toBe(typeof value);
  }
  if (mask.includes('quote')) expect(reportData(answer['quote'])).toBe(reportData(recorded['quote']));
}

const json = (body: Buffer): Record<string, unknown> => JSON.parse(body.toString('utf8')) as Record<string, unknown>;
const reportData = (quote: unknown): string => String(quote).slice(REPORT_DATA.from, REPORT_DATA.to);
