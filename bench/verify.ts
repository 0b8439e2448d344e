// `npm run bench -- --verify`: verifies evidence with this project, with @phala/dcap-qvl, and with the
// signature checks alone. Then measures the Verifier service.
import { KeyObject, verify } from 'node:crypto';
import dcapQvl from '@phala/dcap-qvl';
import { CertificateMemory } from '../src/attestation/certificate-memory.js';
import type { CheckedCollateral } from '../src/attestation/dcap/checked-collateral.js';
import { parseCollateralJson } from '../src/attestation/dcap/collateral-format.js';
import { checkAttestationKey } from '../src/attestation/dcap/certified-attestation-key.js';
import { checkedChains, collateralRequestOf } from '../src/attestation/dcap/pck-chain.js';
import { verifyQuoteWith } from '../src/attestation/dcap/verify-quote.js';
import { VerifierCache } from '../src/attestation/evidence/verifier-cache.js';
import { sigStructure, splitCoseSign1 } from '../src/attestation/nitro/cose-sign1.js';
import { parseNsmDocument } from '../src/attestation/nitro/document.js';
import { verifyNsmDocument } from '../src/attestation/nitro/verify.js';
import { parseQuote } from '../src/attestation/tdx/quote.js';
import { P256PublicKey } from '../src/lib/crypto/p256-public-key.js';
import { publicKeyOf } from '../src/lib/x509/path.js';
import { medians, percentile, timesInARow } from './median.js';
import { nsmSample, ORIGIN, type Sample, tdxSample } from './verify-evidence.js';
import { gpus } from './verify-gpus.js';
import { service } from './verify-service.js';

/** Bound of a cold verification, relative to its signature checks and key imports by node:crypto. */
const MAX_COLD = 1.3;

/** Verifies the sample with what a cache knows. */
function wholeQuote({ bytes, json, root, now } = tdxSample()): (cache: VerifierCache) => unknown {
  const collateral = parseCollateralJson(json);
  return (cache) => {
    const quote = parseQuote(bytes);
    return verifyQuoteWith(
      cache.checked(
        collateralRequestOf(quote, (der) => cache.certificates.parse(der)),
        collateral,
        { root, now },
      ),
      quote,
      now,
    );
  };
}

/** The case `cold` of `tdx` again, for one round of another measurement. Its code must be warm. */
export function coldQuote(): () => number {
  const work = wholeQuote();
  return () => percentile(timesInARow({ prepare: () => new VerifierCache(), work, inARow: 48 }), 50);
}

function tdx(): string[] {
  const sample = tdxSample();
  const { bytes, json, root, now } = sample;
  const collateral = parseCollateralJson(json);
  const whole = wholeQuote(sample);
  const known = new VerifierCache();
  whole(known);
  const checked = known.checked(collateralRequestOf(parseQuote(bytes)), collateral, { root, now });
  // The same collateral without some of its cached results.
  const newKey = () => {
    const copy = { ...checked };
    for (const [key, chain] of checkedChains(checked).entries()) checkedChains(copy).set(key, chain);
    return copy;
  };
  const newPlatform = () =>
    ({ ...checked, anchor: { ...checked.anchor, memory: new CertificateMemory() } }) as typeof checked;
  const quote = parseQuote(bytes);
  const theirs = new dcapQvl.QuoteVerifier(Buffer.from(root));
  const theirCollateral: unknown = JSON.parse(json);

  const { pck } = checkAttestationKey(checked, quote.auth, now);
  if (!(pck.key instanceof P256PublicKey)) throw new Error('not on P-256');
  const { coordinates } = pck.key;
  const signed = { bytes: quote.auth.qeReportSignature, encoding: 'ieee-p1363' } as const;
  const signature = (by: P256PublicKey | null): void => {
    if (!by?.verify('sha256', quote.auth.qeReport.raw, signed)) throw new Error('the signature is not valid');
  };
  const key = P256PublicKey.from(coordinates);
  const floor = (): void => {
    for (let i = 0; i < 9; i++) signature(i < 4 ? P256PublicKey.from(coordinates) : key);
  };
  const nothing = (): null => null;

  const { ms, ratio } = medians({
    raw: { prepare: nothing, work: () => signature(key) },
    floor: { prepare: nothing, work: floor },
    warm: { prepare: () => known, work: whole },
    newKey: { prepare: newKey, work: (given: CheckedCollateral) => verifyQuoteWith(given, bytes, now) },
    newPlatform: { prepare: newPlatform, work: (given: CheckedCollateral) => verifyQuoteWith(given, bytes, now) },
    cold: { prepare: () => new VerifierCache(), work: whole },
    qvl: { prepare: nothing, work: () => theirs.verify(bytes, theirCollateral as never, now), inARow: 3 },
  });
  const cold = ratio('cold', 'floor');
  if (!(cold <= MAX_COLD)) process.exitCode = 1;
  const row = (name: string, value: number, note = ''): string =>
    `  ${name.padEnd(54)} ${value.toFixed(3)}${note === '' ? '' : `   (${note})`}`;
  return [
    `TDX quote, version 4, ${ORIGIN}; median milliseconds of CPU`,
    row('one P-256 signature', ms.raw),
    row('warm: another quote of a known platform', ms.warm, 'bound 0.5 where dcap-qvl takes 13.5'),
    row('warm, with another attestation key', ms.newKey, '2 signatures, 1 key'),
    row('warm collateral, a platform not seen before', ms.newPlatform, '4 signatures, 3 keys'),
    row('cold: nothing known but the root', ms.cold),
    row('its 9 signatures and 4 keys alone', ms.floor),
    row('@phala/dcap-qvl', ms.qvl),
    `  times faster: warm ${ratio('qvl', 'warm').toFixed(0)} (bound 25), new key ${ratio('qvl', 'newKey').toFixed(0)}, new platform ${ratio('qvl', 'newPlatform').toFixed(0)}, cold ${ratio('qvl', 'cold').toFixed(1)}`,
    `  cold is ${cold.toFixed(2)} times its signatures and keys (${cold <= MAX_COLD ? 'within' : 'ABOVE'} ${MAX_COLD})`,
  ];
}

function nsm({ bytes, root, now }: Sample): string[] {
  const options = { nowMs: now * 1000, root };
  const document = parseNsmDocument(bytes);
  const parsed = new CertificateMemory();
  verifyNsmDocument(bytes, { ...options, memory: parsed });
  const [leaf, ...above] = [document.certificate, ...document.cabundle.slice(1).toReversed()].map((der) =>
    parsed.parse(der),
  );
  const issuer = above[0] ?? parsed.anchor(root);
  if (leaf === undefined) throw new Error('no chain');
  const anchor = parsed.anchor(root);
  /** Has the certificates above the leaf cached, as after a document of another enclave on the same machine. */
  const prefix = (): CertificateMemory => {
    const memory = new CertificateMemory();
    publicKeyOf(memory.anchor(root));
    for (const [i, certificate] of above.entries()) memory.remember(certificate, publicKeyOf(above[i + 1] ?? anchor));
    return memory;
  };
  const sign1 = splitCoseSign1(bytes);
  const [leafKey, issuerKey] = [publicKeyOf(leaf), publicKeyOf(issuer)];
  if (!(leafKey instanceof KeyObject) || !(issuerKey instanceof KeyObject)) throw new Error('not on P-384');
  const covered = sigStructure(sign1);
  const ofDocument = (): unknown =>
    verify('sha384', covered, { key: leafKey, dsaEncoding: 'ieee-p1363' }, sign1.signature);
  const ofLeaf = (): unknown => verify('sha384', leaf.tbs, issuerKey, leaf.signature);

  const nothing = (): null => null;
  const check = (memory: CertificateMemory): unknown => verifyNsmDocument(bytes, { ...options, memory });
  const { ms, ratio } = medians({
    one: { prepare: nothing, work: ofDocument },
    two: { prepare: nothing, work: () => [ofLeaf(), ofDocument()] },
    warm: { prepare: () => parsed, work: check },
    newLeaf: { prepare: prefix, work: check },
    cold: { prepare: () => new CertificateMemory(), work: check },
  });
  return [
    `NSM document, ${ORIGIN}; median milliseconds of CPU`,
    `  signature of the document                              ${ms.one.toFixed(3)}`,
    `  signatures of leaf and document                        ${ms.two.toFixed(3)}`,
    `  another document of a known enclave                    ${ms.warm.toFixed(3)}   ${ratio('warm', 'one').toFixed(2)} times its 1 signature (bound 1.5)`,
    `  first document of an enclave, chain above it known     ${ms.newLeaf.toFixed(3)}   ${ratio('newLeaf', 'two').toFixed(2)} times its 2 signatures (bound 1.5)`,
    `  nothing known                                          ${ms.cold.toFixed(3)}`,
  ];
}

/** Prints the figures; only ratios are comparable across machines. */
export async function benchVerification(): Promise<void> {
  process.stdout.write(`${[...tdx(), '', ...nsm(await nsmSample()), '', ...(await gpus())].join('\n')}\n`);
  process.stdout.write(`\n${(await service(coldQuote())).join('\n')}\n`);
}
