import { describe, expect, it } from 'vitest';
import { decodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { ACCEPTED, refused, verifyOn } from '../../../support/cli/verify-files.ts';
import { capture } from '../../../support/conformance.ts';
import { hex } from '../../../support/vectors.ts';
import { OTHER_DEMANDS } from '../../../support/verifier/one-check.ts';

const verify = verifyOn(capture);

describe('quotes of real hardware, under the vendor root', () => {
  it('tdx/v4-uptodate', async () => {
    const outcome = await verify({
      file: 'tdx/v4-uptodate.quote',
      collateral: 'tdx/v4-uptodate.collateral.json',
      at: '1752919234',
    });
    expect(outcome).toMatchObject(ACCEPTED);
    expect(outcome.verdict.claims).toMatchObject({
      kind: 'tdx-quote',
      quoteVersion: 4,
      tcbStatus: 'UpToDate',
      advisoryIds: [],
      fmspc: 'b0c06f000000',
      validUntil: '2025-07-19T10:00:34Z',
    });
    expect(outcome.err).toEqual([]);
  });

  it.each(['1752919234', '1750329147'])('tdx/v4-uptodate is valid at both ends of its window: %s', async (at) => {
    expect(
      await verify({ file: 'tdx/v4-uptodate.quote', collateral: 'tdx/v4-uptodate.collateral.json', at }),
    ).toMatchObject(ACCEPTED);
  });

  // The validity ends with nextUpdate of a revocation list: in that second the list is no longer valid.
  it.each(['1752919235', '1750329146'])('and not at %s', async (at) => {
    expect(
      await verify({ file: 'tdx/v4-uptodate.quote', collateral: 'tdx/v4-uptodate.collateral.json', at }),
    ).toMatchObject({ exit: 1 });
  });

  it('tdx/v5-td15: genuine signatures, no matching TCB level', async () => {
    const outcome = await verify({
      file: 'tdx/v5-td15.quote',
      collateral: 'tdx/v5-td15.collateral.json',
      at: '1774003274',
    });
    expect(outcome).toMatchObject(refused('TCB_LEVEL_NOT_FOUND'));
    expect(outcome.verdict.claims).toEqual({ verified: false });
  });

  it('tdx/v4-nocollateral: hex text; without collateral there is no verdict', async () => {
    const outcome = await verify({ file: 'tdx/v4-nocollateral.hex', at: '1752919234' });
    expect(outcome).toMatchObject({
      exit: 3,
      verdict: { accepted: false, code: 'COLLATERAL_UNAVAILABLE', claims: {} },
    });
    const { out } = await verify({ file: 'tdx/v4-nocollateral.hex', at: '1752919234', json: false });
    expect(out[0]).toMatch(/^UNDECIDED COLLATERAL_UNAVAILABLE/);
  });

  it('a forgery is called one even without collateral', async () => {
    const forged = capture('tdx/v4-uptodate.quote');
    forged[200] = (forged[200] ?? 0) ^ 1;
    expect(await verify({ file: 'forged', at: '1752919234' }, { forged })).toMatchObject(
      refused('QUOTE_SIGNATURE_INVALID'),
    );
  });

  it('sgx/v3: accepted with its status and advisories', async () => {
    const accept = [...OTHER_DEMANDS, 'ConfigurationAndSWHardeningNeeded', 'INTEL-SA-00289', 'INTEL-SA-00615'];
    const outcome = await verify({
      file: 'sgx/v3.quote',
      collateral: 'sgx/v3.collateral.json',
      at: '1752919277',
      accept,
    });
    expect(outcome).toMatchObject(ACCEPTED);
    expect(outcome.verdict.claims).toMatchObject({
      kind: 'sgx-quote',
      quoteVersion: 3,
      tcbStatus: 'ConfigurationAndSWHardeningNeeded',
      advisoryIds: ['INTEL-SA-00289', 'INTEL-SA-00615'],
      fmspc: '00a067110000',
    });
  });

  it('is refused under another root', async () => {
    const outcome = await verify({
      file: 'tdx/v4-uptodate.quote',
      collateral: 'tdx/v4-uptodate.collateral.json',
      at: '1752919234',
      roots: ['evidence/roots/tdx.pem'],
    });
    expect(outcome).toMatchObject({ exit: 1, verdict: { accepted: false } });
    expect(outcome.err[0]).toContain('WARNING');
  });
});

describe('Nitro documents of real hardware (README times are milliseconds)', () => {
  it.each([
    [
      'nitro/versioned-v0-app.bin',
      1_766_678_659_346,
      '1894b0b29e94a9db16e88a2914f0923e52bb16c08bf3bb484df786a147e2eb79',
    ],
    ['nitro/versioned-v0-2.bin', 1_766_668_537_578, 'e0e742bd62280472ea840647754203d599cb39a7966cfed11237c1e86de9c857'],
  ])('%s', async (file, ms, image) => {
    const outcome = await verify({ file, at: String(ms / 1000) });
    expect(outcome).toMatchObject(ACCEPTED);
    expect(outcome.verdict.claims).toMatchObject({
      teeVariant: 'dstack-nitro-enclave',
      tcbStatus: '',
      appInfo: { mrSystem: image, osImageHash: image },
    });

    const { platform } = decodeAttestation(capture(file));
    if (platform.kind !== 'nitro-enclave') throw new Error('not Nitro');
    for (const document of [
      platform.nsmQuote,
      Buffer.from(`0x${hex(platform.nsmQuote)}\n`),
      Buffer.concat([Uint8Array.of(0xd2), platform.nsmQuote]),
    ]) {
      const bare = await verify({ file: 'document', at: String(ms / 1000) }, { document });
      expect(bare).toMatchObject(ACCEPTED);
      expect(bare.verdict.claims).toMatchObject({ kind: 'nsm-document', imageHash: image });
    }
  });

  it('nitro/versioned-v0-debug.bin is genuine and refused', async () => {
    const outcome = await verify({ file: 'nitro/versioned-v0-debug.bin', at: '1766650846.577' });
    expect(outcome).toMatchObject(refused('DEBUG_MODE'));
    expect(outcome.verdict.claims).toMatchObject({ teeVariant: 'dstack-nitro-enclave' });
    const { platform } = decodeAttestation(capture('nitro/versioned-v0-debug.bin'));
    if (platform.kind !== 'nitro-enclave') throw new Error('not Nitro');
    expect(await verify({ file: 'document', at: '1766650846.577' }, { document: platform.nsmQuote })).toMatchObject(
      refused('DEBUG_MODE'),
    );
  });
});

describe('recorded evidence (evidence/index.json)', () => {
  it('a root of one technology leaves the vendor root of the other in place', async () => {
    const outcome = await verify({
      file: 'tdx/v4-uptodate.quote',
      collateral: 'tdx/v4-uptodate.collateral.json',
      at: '1752919234',
      roots: ['evidence/roots/nsm.pem'],
    });
    expect(outcome).toMatchObject(ACCEPTED);
  });
});
