// Each check of a KMS's answers and certificates by itself. `client-trust.test.ts` shows when the client makes them.
import { describe, expect, it, vi } from 'vitest';
import { STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import { areSignedKeys, checkMeta, checkSealingKey, isSvidOfBundle, KmsAnchors } from '../../src/client/kms-anchors.ts';
import { checkAttestedKms, checkKmsServer, checkKmsUsage, onlyRoot } from '../../src/client/kms-server-trust.ts';
import { readRootPin } from '../../src/client/root-pin.ts';
import { TrustDomain } from '../../src/kms/identity/trust-domain.ts';
import { Keyring } from '../../src/kms/keys/keyring.ts';
import { SIGNED_MESSAGE_PREFIX, signMessage } from '../../src/lib/crypto/sign-message.ts';
import { uint32 } from '../../src/lib/encoding/bytes.ts';
import { JsonFields } from '../../src/lib/encoding/json-fields.ts';
import { CollateralError } from '../../src/lib/errors/collateral-error.ts';
import { KmsClientError } from '../../src/lib/errors/kms-client-error.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { certificatePem, parsePemChain } from '../../src/lib/x509/pem.ts';
import { issueRootLinks } from '../../src/lib/x509/root-links.ts';
import { caName, type ListedRoot } from '../../src/lib/x509/root-list.ts';
import { defaultValidity } from '../../src/lib/x509/validity.ts';
import { NOW } from '../support/development-kms.ts';
import { app } from '../support/kms/callers.ts';
import { registryOf } from '../support/kms/held-roots.ts';
import { callerKey, machine, releasing, verifier } from '../support/kms/in-process-releases.ts';
import {
  CURRENT,
  EARLIER,
  FOREIGN,
  GENUINE,
  type Json,
  jsonOf,
  kmsCertificate,
  LISTED,
} from '../support/kms/scripted-kms.ts';
import { refusedWith } from '../support/refused-with.ts';
import { hex, unhex } from '../support/vectors.ts';

const fieldsOf = (json: Json): JsonFields =>
  new JsonFields(json, 'answer', (detail) => new KmsClientError('KMS_ANSWER_INVALID', detail));
const derOf = (pem: string): Uint8Array => parsePemChain(pem, 1)[0] ?? new Uint8Array();
const notTrusted = (text: string): Error => refusedWith('KMS_NOT_TRUSTED', text);
const ROOT_PEM = CURRENT.rootCa.certificatePem;

/** Another serial number under the same key and signature. */
function altered(der: Uint8Array): Uint8Array {
  const at = Buffer.from(der).indexOf(parseCertificate(der).serial) + 2;
  return der.with(at, (der[at] ?? 0) ^ 1);
}

describe('the roots in GetMeta', () => {
  const check =
    (changes: Json, pin: Uint8Array | null, roots: readonly ListedRoot[] | null = LISTED) =>
    () =>
      checkMeta({ fields: fieldsOf({ ...GENUINE.GetMeta, ...changes }), roots }, pin);
  const [foreign, current] = [hex(FOREIGN.k256.publicKey), hex(CURRENT.k256.publicKey)];

  it('must be the listed ones, and end at the pinned one', () => {
    const first = { k256_pubkey: hex(EARLIER.k256.publicKey), earlier_k256_pubkeys: undefined };
    for (const good of [check({}, null), check({}, CURRENT.rootCaKey.spki), check(first, EARLIER.rootCaKey.spki)])
      expect(good).not.toThrow();
    for (const bad of [
      check({}, EARLIER.rootCaKey.spki),
      check({ k256_pubkey: foreign }, null),
      check({ earlier_k256_pubkeys: [foreign] }, null),
      check({ earlier_k256_pubkeys: [first.k256_pubkey, current] }, null),
    ])
      expect(bad).toThrow(notTrusted('other root keys'));
  });

  it('are any where the certificate lists none', () => {
    expect(check({ k256_pubkey: foreign }, null, null)().string('k256_pubkey')).toBe(foreign);
  });
});

describe('a sealing key', () => {
  const signers = LISTED.map(({ signer }) => signer);
  const check =
    (changes: Json, roots: readonly ListedRoot[] | null, known?: Uint8Array[], appId: Uint8Array = app.appId) =>
    () =>
      checkSealingKey({ fields: fieldsOf({ ...GENUINE.GetSealedEnvPubKey, ...changes }), roots }, appId, known);

  it('without a root epoch counts as one of the first root', () => {
    const { root_epoch: _, ...fields } = GENUINE.GetSealedEnvPubKey;
    expect(() => checkSealingKey({ fields: fieldsOf(fields), roots: LISTED }, app.appId)).toThrow(
      notTrusted('not signed'),
    );
    const message = Buffer.concat([uint32(0), uint32(2), unhex(String(fields['public_key'])), Buffer.alloc(8)]);
    const signature = hex(signMessage(EARLIER.k256, SIGNED_MESSAGE_PREFIX.sealedEnvKey, app.appId, message));
    const ofFirstRoot = fieldsOf({ ...fields, timestamp: 0, signature });
    expect(checkSealingKey({ fields: ofFirstRoot, roots: LISTED }, app.appId)).toBe(ofFirstRoot);
  });

  it('must be signed for its application and epochs by a listed root, or else by a known one', () => {
    for (const good of [check({}, LISTED, []), check({}, null, signers), check({ app_epoch: 7 }, null)])
      expect(good).not.toThrow();
    for (const bad of [
      check({ app_epoch: 7 }, LISTED),
      check({ app_epoch: 7 }, null, signers),
      check({ root_epoch: 0 }, LISTED),
      check({ root_epoch: 2 }, LISTED),
      check({ signature: '' }, LISTED),
      check({}, LISTED, signers, new Uint8Array(20)),
    ])
      expect(bad).toThrow(notTrusted('not signed by a root'));
  });
});

describe("an application's keys", async () => {
  const at = async (appEpoch: number) => {
    const { rootCaCert: caCert, ...keys } = await releasing({ epochs: registryOf('AB', appEpoch) }).GetAppKey();
    return { ...keys, caCert, declaredKeys: undefined as never };
  };
  const [first, later] = [await at(0), await at(2)];
  const [earlier, current] = LISTED as [ListedRoot, ListedRoot];
  const areSigned = (changes: object, root: Parameters<typeof areSignedKeys>[1] = current, keys = later) =>
    areSignedKeys({ ...keys, ...changes }, root, machine.attestation, '');

  it('must be signed for their epoch by the root of the CA beside them', () => {
    const foreignCa = { caCert: FOREIGN.rootCa.certificatePem };
    expect(areSigned({})).toBe(true);
    expect(areSigned({ appEpoch: undefined }, current, first)).toBe(true);
    expect(areSigned(foreignCa, { signer: current.signer })).toBe(true);
    expect(areSigned(foreignCa)).toBe(false);
    expect(areSigned({}, { ...current, signer: earlier.signer })).toBe(false);
    for (const changes of [{ appEpoch: 1 }, { k256Key: first.k256Key }, { k256Key: new Uint8Array(32) }])
      expect(areSigned(changes)).toBe(false);
  });
});

describe('a bundle', () => {
  const settings = { issuer: 'https://issuer.test', tokenLifetime: 100, trustDomain: 'fleet.test', svidLifetime: 3600 };
  const bundleUnder = (roots: (typeof CURRENT)[]): Json =>
    jsonOf(new TrustDomain(settings).bundle(new Keyring(roots, roots.length - 1), NOW));
  const [genuine, before, foreign] = [
    GENUINE.GetIdentityBundle,
    bundleUnder([EARLIER]),
    bundleUnder([EARLIER, FOREIGN]),
  ];
  const [ca, foreignCa] = [genuine, foreign].map((bundle) => (bundle['authorities'] as Json[])[0]);
  const [issuer, foreignIssuer] = [genuine, foreign].map((bundle) => bundle['token_issuer'] as { keys: Json[] });
  const isSigned = (bundle: Json, anchors = new KmsAnchors(), roots = LISTED): boolean =>
    anchors.acceptSignedBundle(fieldsOf(bundle), (epoch) => roots[epoch]?.signer);

  it.each<[string, Json, boolean]>([
    ['nothing else', {}, true],
    ['no token issuer', { token_issuer: undefined }, true],
    ['a foreign CA beside its own', { authorities: [ca, foreignCa] }, false],
    ['a CA of an unknown root', { authorities: [{ ...ca, root_epoch: 2 }] }, false],
    [
      'an altered CA',
      { authorities: [{ ...ca, certificate: hex(altered(unhex(String(ca?.['certificate'])))) }] },
      false,
    ],
    ['a foreign token key', { token_issuer: { ...issuer, keys: [issuer?.keys, foreignIssuer?.keys].flat() } }, false],
    ['no readable epoch', { root_epoch: 'one' }, false],
  ])('with %s', (_, changes, expected) => {
    expect(isSigned({ ...genuine, ...changes })).toBe(expected);
  });

  it('of an earlier root does not count after a later one, whether that was signed or proven', () => {
    const [signed, proven] = [new KmsAnchors(), new KmsAnchors()];
    expect([before, genuine, genuine, before].map((bundle) => isSigned(bundle, signed))).toEqual([
      true,
      true,
      true,
      false,
    ]);
    proven.provenBundle(fieldsOf(genuine));
    expect(isSigned(before, proven)).toBe(false);
  });

  it.each<[string, afterSeconds: number, Json, boolean]>([
    ['another challenge', 0, { challenge: '00' }, true],
    ['a time that is 5 s off', 100, { timestamp: NOW + 105 }, true],
    ['a time that is 6 s ahead', 100, { timestamp: NOW + 106 }, false],
    ['a time that is 6 s behind', 100, { timestamp: NOW + 94 }, false],
    ['a time just within the hour', 3599, { timestamp: NOW + 3599 }, true],
    ['a time an hour later', 3600, { timestamp: NOW + 3600 }, false],
    ['another CA', 0, { authorities: [foreignCa] }, false],
  ])('that was proven, and now has %s', (_, seconds, changes, expected) => {
    const [now, anchors] = [vi.spyOn(performance, 'now').mockReturnValue(50_000), new KmsAnchors()];
    expect(anchors.isProvenBundle(fieldsOf(genuine))).toBe(false);
    anchors.provenBundle(fieldsOf(genuine));
    now.mockReturnValue(50_000 + seconds * 1000);
    expect(anchors.isProvenBundle(fieldsOf({ ...genuine, ...changes }))).toBe(expected);
  });

  it('must have the CA of the SVID that it comes with, and the SVID must have its name', () => {
    const isOfBundle = (changes: Json): boolean => isSvidOfBundle(fieldsOf({ ...GENUINE.IssueSvid, ...changes }));
    expect([{}, { bundle: { authorities: [foreignCa, ca] } }].map(isOfBundle)).toEqual([true, true]);
    expect([{ bundle: foreign }, { spiffe_id: 'spiffe://fleet.test/app/00' }].map(isOfBundle)).toEqual([false, false]);
  });
});

describe('a certificate chain', async () => {
  const chain = GENUINE.SignCert['certificate_chain'] as [string, string, string];
  const foreign = await releasing({}, { keyring: new Keyring([FOREIGN], 0) }).SignCert();
  const links = issueRootLinks([EARLIER.rootCa, CURRENT.rootCa], defaultValidity(NOW));
  const linked = [...chain.slice(0, 2), ...links, EARLIER.rootCa.certificatePem];
  const known = LISTED.map(({ ca }) => ca);

  it.each<[string, readonly string[], boolean]>([
    ['under its root', chain, true],
    ['that is linked to an earlier root', linked, true],
    ['that ends in a link', linked.slice(0, 3), false],
    ['without a root', chain.slice(0, 2), false],
    ['with a foreign leaf', [...foreign.slice(0, 1), ...chain.slice(1)], false],
    ['with a foreign CA', [...foreign.slice(0, 2), ROOT_PEM], false],
    ['that ends in a foreign root', [...chain, ...foreign.slice(2)], false],
    ['with a hidden root', chain.with(2, String(foreign[2]).replaceAll(' CERT', ' X509 CERT') + ROOT_PEM), false],
  ])('%s', (_, given, expected) => {
    expect(new KmsAnchors().isSignedChain(given, callerKey.spki, known)).toBe(expected);
  });

  it('must be for our key', () => {
    expect(new KmsAnchors().isSignedChain(chain, CURRENT.rootCaKey.spki, known)).toBe(false);
  });

  it("from a bound session makes its roots known, and not the application's CA", () => {
    const anchors = new KmsAnchors();
    anchors.provenChain(foreign);
    expect(anchors.isSignedChain(foreign, callerKey.spki, [])).toBe(true);
    const withAppCaAsRoot = [...foreign, String(foreign[1]), String(foreign[2])];
    expect(anchors.isSignedChain(withAppCaAsRoot, callerKey.spki, [caName(CURRENT.rootCaKey.spki)])).toBe(false);
  });
});

describe('the certificate of a server', () => {
  const policy = { verifier, appraisal: STRICT_POLICY, insecureAllowUnattestedKms: false };
  const lenient = { ...policy, insecureAllowUnattestedKms: true };
  const [usual, unattested] = [kmsCertificate(), kmsCertificate({ attestation: null })];

  it("must have a KMS's usage", async () => {
    const [leaf = ''] = GENUINE.SignCert['certificate_chain'] as string[];
    expect(checkKmsUsage(usual)).toHaveLength(2);
    await expect(checkKmsServer(derOf(leaf), lenient)).rejects.toEqual(notTrusted('Invalid server cert usage'));
    await expect(checkKmsServer(derOf(ROOT_PEM), lenient)).rejects.toEqual(notTrusted('missing server cert usage'));
  });

  it('must have acceptable evidence for its key, or none where that is allowed', async () => {
    expect([await checkAttestedKms(usual, policy), await checkKmsServer(unattested, lenient)]).toEqual([machine, null]);
    await expect(checkKmsServer(unattested, policy)).rejects.toEqual(notTrusted('carries no attestation'));
    await expect(checkAttestedKms(unattested, lenient)).rejects.toEqual(notTrusted('carries no attestation'));
    const forAnotherKey = kmsCertificate({ attestation: new Uint8Array(64) });
    await expect(checkKmsServer(forAnotherKey, lenient)).rejects.toEqual(notTrusted('report data mismatch'));
    const picky = { ...policy, appraisal: { ...STRICT_POLICY, acceptedTcbStatuses: ['OutOfDate'] as const } };
    await expect(checkKmsServer(usual, picky)).rejects.toEqual(notTrusted('TCB'));
  });

  it('is not called untrusted while collateral is missing', async () => {
    const away = new CollateralError('COLLATERAL_UNAVAILABLE', 'away');
    await expect(checkKmsServer(usual, { ...policy, verifier: { verify: () => Promise.reject(away) } })).rejects.toBe(
      away,
    );
  });
});

describe('a root CA', () => {
  it('is taken alone, and only if its own key has signed it', () => {
    expect(onlyRoot(FOREIGN.rootCa.certificatePem.replaceAll(' CERT', ' X509 CERT') + ROOT_PEM)).toBe(ROOT_PEM);
    expect(() => onlyRoot(certificatePem(altered(derOf(ROOT_PEM))))).toThrow(notTrusted('not signed by its own key'));
    expect(() => onlyRoot('text')).toThrow(refusedWith('KMS_ANSWER_INVALID', 'is not a certificate: '));
  });

  it('with a key that cannot be read is an invalid answer', () => {
    const der = derOf(ROOT_PEM);
    const at = Buffer.from(der).indexOf(CURRENT.rootCaKey.spki) + 40;
    expect(() => onlyRoot(certificatePem(der.with(at, (der[at] ?? 0) ^ 1)))).toThrow(
      refusedWith('KMS_ANSWER_INVALID', 'cannot be read: '),
    );
  });

  it('is pinned by its certificate or by its key', () => {
    const pin = hex(CURRENT.rootCaKey.spki);
    expect([ROOT_PEM, pin].map((text) => hex(readRootPin(text)))).toEqual([pin, pin]);
    expect(() => readRootPin('abcd')).toThrow('neither one CA certificate');
  });
});
