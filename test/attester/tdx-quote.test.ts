import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { quoteResponse } from '../../bench/quoting/quote-response.ts';
import { TDX_PATHS, TDX_TIMES } from '../../src/attester/tdx-device.ts';
import { createTdxQuoter, type TdxQuoteOptions } from '../../src/attester/tdx-quote.ts';
import { EvidenceSourceError } from '../../src/lib/errors/evidence-source-error.ts';
import { createDevelopmentQuoter } from '../../src/simulator/tdx/tdx-quote.ts';
import { scratch } from '../support/native/addon.ts';
import { makeEntry } from '../support/native/tsm-entry.ts';
import { pki, reportData, seed, td } from '../support/simulator/development.ts';

test('a quote with a longer body of an unknown type is passed on, if it has the report data that were asked for', async () => {
  const known = createDevelopmentQuoter(seed, pki, 'v5-type4').quote(td, reportData);
  const newer = Buffer.concat([known.subarray(0, 54 + 885), Buffer.alloc(115), known.subarray(54 + 885)]);
  newer.writeUInt16LE(5, 48);
  newer.writeUInt32LE(1000, 50);
  const unused = (): Promise<never> => Promise.reject(new Error('only configfs-tsm is expected'));
  const quote = createTdxQuoter({
    native: { tsmQuote: async () => newer, tdxReport: unused, qgsExchange: unused },
    paths: { ...TDX_PATHS, tsm: { ...TDX_PATHS.tsm, override: await makeEntry(join(await scratch(), 'entry')) } },
    times: TDX_TIMES,
  });
  expect(await quote(Buffer.from(reportData))).toMatchObject({ bytes: newer, report: { rtmrs: td.rtmrs } });
  await expect(quote(Buffer.alloc(64, 0xee))).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
});

/** A machine with both ways. Each of `answers` is the next result of the host's service over vsock. */
async function withBothWays(answers: ('quote' | 'other quote' | 'refusal')[], times = {}) {
  const folder = await scratch();
  await makeEntry(join(folder, 'tsm', TDX_PATHS.tsm.entryName));
  await writeFile(join(folder, 'conf'), 'port=4050\n');
  const quoteOver = (data: Uint8Array) => createDevelopmentQuoter(seed, pki).quote(td, data);
  const machine = { asked: [] as string[], configfsWorks: true };
  const native: TdxQuoteOptions['native'] = {
    tdxReport: async () => new Uint8Array(1024),
    async qgsExchange({ deadlineMs }) {
      machine.asked.push(`vsock within ${deadlineMs}`);
      const answer = answers.shift();
      if (answer === 'refusal') throw new EvidenceSourceError('DEVICE_FAILED', 'connection reset');
      return quoteResponse(quoteOver(answer === 'quote' ? reportData : new Uint8Array(64)));
    },
    async tsmQuote() {
      machine.asked.push('configfs');
      if (!machine.configfsWorks) throw new EvidenceSourceError('DEVICE_FAILED', 'no answer');
      return quoteOver(reportData);
    },
  };
  const paths = { ...TDX_PATHS, tsm: { ...TDX_PATHS.tsm, base: join(folder, 'tsm') }, qgsConfig: join(folder, 'conf') };
  const quoterWith = (tsm = {}) => {
    const options = { native, paths: { ...paths, tsm: { ...paths.tsm, ...tsm } }, times: { ...TDX_TIMES, ...times } };
    const quote = createTdxQuoter(options);
    return () => quote(Buffer.from(reportData));
  };
  return { machine, quote: quoterWith(), quoterWith, entry: join(folder, 'tsm', TDX_PATHS.tsm.entryName) };
}

const VSOCK = `vsock within ${TDX_TIMES.vsockAttemptMs}`;

test('vsock comes first, unless the environment names a configfs entry', async () => {
  const { machine, quote, quoterWith, entry } = await withBothWays(['quote']);
  await quote();
  await quoterWith({ override: entry })();
  expect(machine.asked).toEqual([VSOCK, 'configfs']);
});

test.each(['refusal', 'other quote'] as const)('after %s over vsock, configfs serves for a while', async (answer) => {
  const { machine, quote } = await withBothWays([answer]);
  for (const made of [await quote(), await quote()]) expect(made.report.reportData).toEqual(reportData);
  expect(machine.asked).toEqual([VSOCK, 'configfs', 'configfs']);
});

test('vsock is tried again after that while, and at once if configfs fails too', async () => {
  const later = await withBothWays(['refusal', 'quote'], { vsockRetryMs: 0 });
  await later.quote();
  await later.quote();
  const broken = await withBothWays(['refusal', 'quote']);
  broken.machine.configfsWorks = false;
  await expect(broken.quote()).rejects.toMatchObject({ code: 'DEVICE_FAILED' });
  await broken.quote();
  for (const { machine } of [later, broken]) expect(machine.asked).toEqual([VSOCK, 'configfs', VSOCK]);
});

test('without configfs, vsock has the whole deadline, and its error is the result', async () => {
  const { machine, quoterWith } = await withBothWays(['refusal', 'quote']);
  const quote = quoterWith({ base: '/nowhere' });
  await expect(quote()).rejects.toThrow('connection reset');
  await quote();
  expect(machine.asked).toEqual(Array(2).fill(`vsock within ${TDX_TIMES.quoteDeadlineMs}`));
});
