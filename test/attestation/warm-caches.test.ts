// A verdict after an accepted one must be that of a verifier which has never seen anything.
import { describe, expect, it } from 'vitest';
import { answersOfCollateral } from '../../src/attestation/dcap/answers-of-collateral.ts';
import { verifyAttestation } from '../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../src/attestation/evidence/verifier-cache.ts';
import { judgeEvidence, recordedSources } from '../../src/attestation/index.ts';
import { recordingJson } from '../../src/attestation/recording.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { developmentCrl } from '../../src/simulator/development-certificate.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { seededKey } from '../../src/simulator/seeded-keys.ts';
import { DEVELOPMENT_KDS } from '../../src/simulator/snp/snp-pki.ts';
import { createDevelopmentCollateral, UP_TO_DATE } from '../../src/simulator/tdx/tdx-collateral.ts';
import { DEVELOPMENT_MACHINE } from '../../src/simulator/tdx/tdx-machine.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTpmPki } from '../../src/simulator/tpm/tpm-pki.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { NOW, SEED } from '../support/development-kms.ts';
import { machineOn } from '../support/verifier/machines.ts';
import { oneCheck } from '../support/verifier/one-check.ts';

const DAY = 86_400;
const [ROOTS, OTHERS] = [developmentRoots(SEED), developmentRoots(new Uint8Array(32).fill(9))];
const ANSWERS = vendorAnswers(SEED, { now: NOW });
const answer = (url: string, body: Uint8Array) => ({ url, status: 200, headers: {}, body });
/** The first answer for a URL counts. */
const sourcesWith = (answers: Parameters<typeof recordingJson>[0]) =>
  recordedSources(recordingJson([...answers, ...ANSWERS]));

const pckRevoked = createDevelopmentCollateral(
  createDevelopmentTdxPki(SEED),
  { now: NOW },
  { ...UP_TO_DATE, revoked: 'pck' },
);
const ark = { commonName: 'Development ARK-Genoa', key: seededKey(SEED, 'p384', 'snp-ark:Genoa') };
const REVOKED = {
  tdx: answersOfCollateral(pckRevoked, { tee: 'tdx', fmspc: DEVELOPMENT_MACHINE.fmspc, ca: 'platform' }, 'http://pccs'),
  'gcp-tdx': [...createDevelopmentTpmPki(SEED, { revoked: 'ak' }).published].map(([url, body]) => answer(url, body)),
  'sev-snp': [answer(`${DEVELOPMENT_KDS}/vcek/v1/Genoa/crl`, developmentCrl(ark, [1]))],
  nitro: null,
  'nitro-tpm': null,
};
const ROOT_OF = {
  tdx: 'tdx',
  'gcp-tdx': 'gcpTpm',
  'sev-snp': 'sevSnp',
  nitro: 'nitroEnclave',
  'nitro-tpm': 'nitroTpm',
} as const;
const USUAL = { now: NOW, roots: ROOTS, sources: sourcesWith([]) };

describe.each(Object.keys(REVOKED) as (keyof typeof REVOKED)[])('on %s', (platform) => {
  const attested = machineOn(platform).machine.attest(new Uint8Array(64));
  const revoked = REVOKED[platform];
  const changes = Object.entries({
    'another root of the same name': { roots: { ...ROOTS, [ROOT_OF[platform]]: OTHERS[ROOT_OF[platform]] } },
    ...(revoked === null ? {} : { 'a revocation': { sources: sourcesWith(revoked) } }),
    'the end of the collateral or the document': { now: platform === 'sev-snp' ? 200 * 365 * DAY : NOW + 40 * DAY },
    'a clock that is set back': { now: DAY },
  });

  async function inService(cache: VerifierCache, change = {}) {
    const { sources, ...options } = { ...USUAL, ...change };
    return verifyAttestation(await attested, { ...options, ...sources, cache }).then(
      () => undefined,
      ({ code }) => code,
    );
  }

  async function inLibrary(change = {}) {
    const { now, roots, sources } = { ...USUAL, ...change };
    const own = platform === 'sev-snp' ? roots.sevSnp.Genoa : roots[ROOT_OF[platform]];
    const options = { at: new Date(now * 1000), sources, roots: platform === 'gcp-tdx' ? [roots.tdx, own] : [own] };
    return (await judgeEvidence(encodeAttestation(await attested), oneCheck(options as never))).refusal?.code;
  }

  it.each(changes)('%s is refused as by a new verifier, and leaves no trace', async (_, change) => {
    const [code, cache] = [await inService(new VerifierCache(), change), new VerifierCache()];
    expect(code).toBeTypeOf('string');
    const expected = [undefined, code, code, undefined];
    const turns = [{}, change, change, {}];
    expect(await Array.fromAsync(turns, (turn) => inService(cache, turn))).toEqual(expected);
    expect(await Array.fromAsync(turns, inLibrary)).toEqual(expected);
  });
});

it('notices collateral that its owner changes in place', async () => {
  const collateral = createDevelopmentCollateral(createDevelopmentTdxPki(SEED), { now: NOW });
  const sources = { ...USUAL.sources, collateral: { getCollateral: async () => collateral } };
  const evidence = encodeAttestation(await machineOn('tdx').machine.attest(new Uint8Array(64)));
  const judge = () => judgeEvidence(evidence, oneCheck({ at: new Date(NOW * 1000), roots: [ROOTS.tdx], sources }));
  expect(await judge()).toMatchObject({ accepted: true });
  collateral.tcbInfoSignature.fill(1);
  expect(await judge()).toMatchObject({ accepted: false });
});
