import { describe, expect, test } from 'vitest';
import type { QuoteVerdict } from '../../../src/attestation/dcap/verify-quote.ts';
import { certificate, extension, pem } from '../../support/mini-ca.ts';
import {
  BASE_MODULE,
  isvLevel,
  level,
  pckCa,
  pckExtension,
  pckLeaf,
  PPID,
  root,
  tcbSigner,
} from '../../support/attestation/mini-platform.ts';
import {
  attributes,
  carrying,
  type Case,
  NO_PCK_CHAIN,
  outcomeOf,
  setByte,
  svns,
  verify,
} from '../../support/attestation/quote-case.ts';

const rootAgain = certificate({ subject: root.subject, key: root.key, serial: 99, extensions: [extension.ca()] });
const leafOfOtherModel = certificate({
  subject: 'p',
  key: pckLeaf.key,
  issuer: pckCa,
  extensions: [pckExtension({ fmspc: [0, 1, 2, 3, 4, 10] })],
});
const leafAlone = { tcbInfoIssuerChain: pem(tcbSigner), qeIdentityIssuerChain: pem(tcbSigner) };
const higherSvns = (body: Buffer): Buffer => body.fill(9, 0, 1).fill(9, 2, 16);
const ISSUED = Date.parse('2027-01-14T00:00:00Z') / 1000;
const NEXT_UPDATE = Date.parse('2027-02-14T00:00:00Z') / 1000;

describe('a genuine quote', () => {
  test.each<[string, Case, Partial<QuoteVerdict>]>([
    ['TDX version 4', {}, { teeType: 'tdx', version: 4, status: 'UpToDate', advisoryIds: [] }],
    ['TDX version 5, TD 1.0', { quote: { version: 5, bodyType: 2 } }, { version: 5 }],
    ['TDX version 5, TD 1.5', { quote: { version: 5, bodyType: 3 } }, { version: 5 }],
    ['SGX version 3', { sgx: true }, { teeType: 'sgx', version: 3 }],
    ['TD_QE version 3', { qe: { version: 3 } }, {}],
    ['SGX TCB info version 2', { sgx: true, tcb: { version: 2 } }, {}],
    ['tdx_pks_enabled', attributes(3, 0x50), {}],
    ['tdx_kl_enabled', attributes(3, 0x90), {}],
    ['component_svn_all_higher', { quote: { body: higherSvns }, level: { sgx: svns(5, 5), pcesvn: 11 } }, {}],
    [
      'a PCK chain in the collateral replaces certification data of type 3',
      { ...NO_PCK_CHAIN, replaced: { pckCertificateChain: pem(pckLeaf, pckCa) } },
      {},
    ],
    ['chains without the root', { replaced: leafAlone }, {}],
    ['another certificate of the root in the PCK chain', carrying(pem(pckLeaf, pckCa, rootAgain)), {}],
    ['a lower-case FMSPC', { ...carrying(pem(leafOfOtherModel, pckCa)), tcb: { fmspc: '00010203040a' } }, {}],
    ['exactly at issueDate', { now: ISSUED }, {}],
    ['exactly at nextUpdate', { now: NEXT_UPDATE }, { validUntil: NEXT_UPDATE }],
    ['unknown keys in the documents', { tcb: { future: { a: 1 } }, qe: { future: [1] } }, {}],
  ])('is accepted: %s', (_name, given, expected) => {
    const verdict = verify(given);
    expect(verdict).toMatchObject({ status: 'UpToDate', ...expected });
    expect(verdict.ppid).toEqual(PPID);
    expect(Buffer.from(verdict.report.reportData).toString('hex')).toBe('ab'.repeat(64));
  });
});

describe('TD attributes', () => {
  const free = new Set([16, 18, 19, 20, 21, 22, 27, 28, 30, 31, 62, 63]);
  const named: Record<number, string> = {
    0: 'appraisal DEBUG_MODE',
    4: 'TD_PROFILING_ENABLED',
    5: 'TD_PROFILING_ENABLED',
    6: 'TD_PROFILING_ENABLED',
    17: 'TD_SERVICE_TD_BOUND',
    29: 'TD_MIGRATABLE',
  };
  test.each(Array.from({ length: 64 }, (_, bit) => bit))('bit %i set beside SEPT_VE_DISABLE', (bit) => {
    const body = (bytes: Buffer): void => {
      const at = 120 + (bit >> 3);
      bytes[at] = (bytes[at] ?? 0) | (1 << (bit & 7));
    };
    const expected = free.has(bit) ? 'accepted' : (named[bit] ?? 'TD_RESERVED_ATTRIBUTES');
    expect(outcomeOf({ quote: { body } })).toBe(expected);
  });
});

describe('status', () => {
  test('levels are tried highest first, whatever order they are published in', () => {
    const older = level({ status: 'OutOfDate', advisories: ['A'] });
    const newer = level({ sgx: svns(5, 5), status: 'SWHardeningNeeded', advisories: ['B'] });
    expect(verify({ tcb: { tcbLevels: [older, newer] } })).toMatchObject({
      status: 'SWHardeningNeeded',
      advisoryIds: ['B'],
    });
  });

  test('platform, module and QE are merged: the worst status, advisories in order and once', () => {
    const verdict = verify({
      quote: { body: setByte(1, 1) },
      level: { status: 'SWHardeningNeeded', advisories: ['P', 'S'] },
      tcb: {
        tdxModuleIdentities: [{ id: 'tdx_01', ...BASE_MODULE, tcbLevels: [isvLevel(0, 'OutOfDate', ['M', 'S'])] }],
      },
      qe: { tcbLevels: [isvLevel(4, 'ConfigurationNeeded', ['Q', 'P'])] },
    });
    expect(verdict).toMatchObject({
      status: 'OutOfDate',
      advisoryIds: ['P', 'S', 'M', 'Q'],
      qeStatus: { status: 'ConfigurationNeeded', advisoryIds: ['Q', 'P'] },
      platformStatus: { status: 'OutOfDate', advisoryIds: ['P', 'S', 'M'] },
    });
  });

  test('a module identity is not looked up for major version 0', () => {
    const tdxModuleIdentities = [{ id: 'TDX_01', ...BASE_MODULE, tcbLevels: [isvLevel(9)] }];
    expect(verify({ tcb: { tdxModuleIdentities } }).status).toBe('UpToDate');
  });
});
