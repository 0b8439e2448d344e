import { QuoteVerifier } from '@phala/dcap-qvl';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { collateralRequestOf } from '../../../src/attestation/dcap/pck-chain.ts';
import { LEVEL_STATUSES } from '../../../src/attestation/dcap/tcb-status.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { DstackError } from '../../../src/lib/errors/base.ts';
import { evidenceCollateral, evidenceIndex, evidenceRoots } from '../../support/attestation/evidence-index.ts';
import { verifyQuote } from '../../support/attestation/verify-quote.ts';
import { hex, vector } from '../../support/vectors.ts';
import { remark } from '../../support/remark.ts';
import { differentialCases } from '../../support/attestation/differential-cases.ts';
import {
  collateral,
  isvLevel,
  level,
  NOW,
  qeIdentity,
  quote,
  root,
  tcbInfo,
} from '../../support/attestation/mini-platform.ts';

function theirs(bytes: Uint8Array, given: QuoteCollateral, now = NOW, anchor = root.der): string {
  try {
    const oracle = QuoteVerifier.newWithRootCa(Buffer.from(anchor));
    const { status, advisory_ids: advisories } = oracle.verify(
      bytes,
      {
        pck_crl_issuer_chain: given.pckCrlIssuerChain,
        root_ca_crl: hex(given.rootCaCrl),
        pck_crl: hex(given.pckCrl),
        tcb_info_issuer_chain: given.tcbInfoIssuerChain,
        tcb_info: given.tcbInfo,
        tcb_info_signature: hex(given.tcbInfoSignature),
        qe_identity_issuer_chain: given.qeIdentityIssuerChain,
        qe_identity: given.qeIdentity,
        qe_identity_signature: hex(given.qeIdentitySignature),
      },
      now,
    );
    return JSON.stringify([String(status), advisories]);
  } catch {
    return 'refused';
  }
}

function ours(bytes: Uint8Array, given: QuoteCollateral, now = NOW, anchor = root.der): string {
  try {
    const { status, advisoryIds } = verifyQuote(bytes, given, { now, root: anchor });
    return JSON.stringify([status, advisoryIds]);
  } catch (error) {
    if (error instanceof DstackError) return 'refused';
    throw error;
  }
}

const status = fc.constantFrom(...LEVEL_STATUSES);
const advisories = fc.uniqueArray(fc.constantFrom('A', 'B', 'C', 'D'), { maxLength: 3 });
const svns = (max: number): fc.Arbitrary<number[]> =>
  fc.array(fc.integer({ min: 0, max }), { minLength: 16, maxLength: 16 });
const tcbLevel = fc.record({
  sgx: fc.oneof(fc.constant(Array<number>(16).fill(0)), svns(5)),
  tdx: fc.oneof(fc.constant(Array<number>(16).fill(0)), svns(2)),
  pcesvn: fc.integer({ min: 9, max: 12 }),
  status,
  advisories,
});
/** Sorts levels from high to low, as Intel publishes them: the oracle takes them in the given order. */
const order = ({ sgx, pcesvn, tdx }: { sgx: number[]; pcesvn: number; tdx: number[] }): string =>
  [...sgx, pcesvn, ...tdx].map((svn) => String(svn).padStart(2, '0')).join();
const published = fc
  .array(tcbLevel, { minLength: 1, maxLength: 4 })
  .map((levels) => levels.toSorted((a, b) => (order(a) < order(b) ? 1 : order(a) > order(b) ? -1 : 0)).map(level));
/** The named cases below cover the statuses that are meant for platforms. */
const qeStatus = fc.constantFrom('UpToDate', 'OutOfDate', 'Revoked');
const isv = (max: number): fc.Arbitrary<Record<string, unknown>[]> =>
  fc.array(
    fc.tuple(fc.integer({ min: 0, max }), qeStatus, advisories).map((parts) => isvLevel(...parts)),
    { minLength: 1, maxLength: 3 },
  );

// Only attributes that the oracle judges as we do; the named cases below cover the others.
const attributes = fc.constantFrom<readonly [number, number]>([3, 0x10], [3, 0x50], [3, 0x90], [3, 0], [0, 1], [1, 1]);

test('the independent verifier comes to the same status and advisories for any platform', async () => {
  let accepted = 0;
  await fc.assert(
    fc.property(
      fc.record({ levels: published, qe: isv(5), attributes, svn: svns(2) }),
      ({ levels, qe, attributes: [at, value], svn }) => {
        const given = collateral({
          tcb: tcbInfo({ tcbLevels: levels }),
          qe: qeIdentity({ tcbLevels: qe }),
        });
        const bytes = quote({
          body: (body) => {
            body.set(svn);
            body[1] = 0;
            body[120 + at] = (at === 3 ? 0 : (body[120 + at] ?? 0)) | value;
          },
        });
        const result = ours(bytes, given);
        if (result !== 'refused') accepted++;
        expect(result).toBe(theirs(bytes, given));
      },
    ),
    { numRuns: 150, seed: 7 },
  );
  expect(accepted).toBeGreaterThan(10);
}, 180_000);

/**
 * Reasons for each disagreement, and the other verifier's answer; docs/design/verification.md explains them.
 */
const FOR_PLATFORMS = 'it refuses or passes over a status of a component that is meant for platforms';
const EXACT = { reason: 'it passes over bytes that change nothing', theirs: '["UpToDate",[]]' };
const ACCEPTED = LEVEL_STATUSES.filter((name) => name !== 'Revoked');
const PLATFORM_STATUSES = ACCEPTED.filter((name) => name !== 'UpToDate' && name !== 'OutOfDate');

/** Here the more severe status counts. */
const QE_STATUSES = ACCEPTED.flatMap((platform) =>
  PLATFORM_STATUSES.flatMap((qe) => {
    const worse = ACCEPTED.indexOf(qe) > ACCEPTED.indexOf(platform) ? qe : platform;
    const [merged, alone] = [worse, platform].map((name) => JSON.stringify([name, ['P', 'S', 'Q']]));
    const other = qe.includes('SWHardening') ? 'refused' : alone;
    const known = { reason: FOR_PLATFORMS, ours: merged, theirs: other };
    return merged === other ? [] : [[`platform ${platform}, QE ${qe}`, known]];
  }),
);
const DISAGREEMENTS: Readonly<
  Record<string, { readonly reason: string; readonly ours?: string; readonly theirs: string }>
> = {
  ...Object.fromEntries(QE_STATUSES),
  ...Object.fromEntries(
    PLATFORM_STATUSES.map((name) => [
      `module status ${name}`,
      { reason: FOR_PLATFORMS, ours: JSON.stringify([name, ['M']]), theirs: 'refused' },
    ]),
  ),
  'list at its next update': { reason: 'it takes a revocation list for one more second', theirs: '["UpToDate",[]]' },
  'levels in no order': {
    reason: 'it takes levels in the order published',
    ours: '["SWHardeningNeeded",["B"]]',
    theirs: '["OutOfDate",["A"]]',
  },
  'unknown vendor': { reason: 'it does not look at who made the quoting enclave', theirs: '["UpToDate",[]]' },
  'text beside the PCK chain': EXACT,
  'outer certification type': EXACT,
};

const CASES = differentialCases();
const KINDS = Map.groupBy(CASES, ({ kind }) => kind);

// The other verifier needs a tenth of a second for a case, so one time limit cannot hold for all of them.
test.for([...KINDS])('the independent verifier agrees, or disagrees for the reason known: %s', ([kind, cases]) => {
  const known = DISAGREEMENTS[kind];
  for (const { quote: bytes, collateral: documents, now } of cases) {
    const results = { ours: ours(bytes, documents, now), theirs: theirs(bytes, documents, now) };
    if (known === undefined) expect(results.ours).toBe(results.theirs);
    else expect(results).toEqual({ ours: known.ours ?? 'refused', theirs: known.theirs });
  }
});

test('every known disagreement has a case', () => {
  expect(Object.keys(DISAGREEMENTS).filter((kind) => !KINDS.has(kind))).toEqual([]);
  const disagreeing = CASES.filter(({ kind }) => kind in DISAGREEMENTS).length;
  remark(`differential: ${CASES.length} generated cases, ${disagreeing} of them with a known disagreement`);
  expect(CASES.length).toBeGreaterThanOrEqual(200);
});

test('the independent verifier agrees on every recorded quote', async () => {
  const compared: string[] = [];
  for (const { file } of evidenceIndex.cases) {
    const { platform } = decodeAttestation(vector(`evidence/${file}`));
    if (!('quote' in platform)) continue;
    const documents = await evidenceCollateral().getCollateral(collateralRequestOf(parseQuote(platform.quote)));
    const judged = [ours, theirs].map((judge) =>
      judge(platform.quote, documents, evidenceIndex.made_at, evidenceRoots.tdx),
    );
    expect(judged, file).toEqual([judged[0], judged[0]]);
    compared.push(`${file} ${String(judged[0])}`);
  }
  remark(`differential: ${compared.length} recorded quotes, all agree`);
  // Only one of the files has a defect in the quote itself.
  expect(compared.filter((line) => line.endsWith('refused'))).toEqual(['tdx-body-bit-flipped.bin refused']);
  expect(compared.length).toBeGreaterThan(8);
});
