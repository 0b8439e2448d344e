import { join } from 'node:path';
import { expect, test } from 'vitest';
import { TDX_PATHS, TDX_TIMES } from '../../src/attester/tdx-device.js';
import { createTdxQuoter } from '../../src/attester/tdx-quote.js';
import { createDevelopmentQuoter } from '../../src/simulator/tdx/tdx-quote.js';
import { scratch } from '../support/native/addon.js';
import { makeEntry } from '../support/native/tsm-entry.js';
import { pki, reportData, seed, td } from '../support/simulator/development.js';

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
