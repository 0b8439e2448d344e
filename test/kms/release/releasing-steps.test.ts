// The steps of each releasing method. `test/app/kms/release-table.test.ts` shows that a running KMS takes them.
import { createPublicKey, hkdfSync, X509Certificate } from 'node:crypto';
import { jwtVerify } from 'jose';
import { describe, expect, it } from 'vitest';
import { shownBootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { Handover } from '../../../src/kms/release/handover.ts';
import { identityBundle } from '../../../src/kms/identity/admit-identity.ts';
import { TrustDomain } from '../../../src/kms/identity/trust-domain.ts';
import { RELEASING_METHODS } from '../../../src/kms/release/release-log.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { ScaleWriter } from '../../../src/lib/encoding/scale-write.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { CSR_CONFIRM, type CsrConfig, signCsr } from '../../../src/lib/x509/csr.ts';
import { readEvidence } from '../../../src/lib/x509/dstack-extensions.ts';
import { defaultValidity, LAST_SECOND } from '../../../src/lib/x509/validity.ts';
import { NOW } from '../../support/development-kms.ts';
import { app, nitroTpm, rulesOf, snp, verified } from '../../support/kms/callers.ts';
import { registryOf } from '../../support/kms/held-roots.ts';
import { callerKey, CSR, keyring, machine, releasing, trustDomain } from '../../support/kms/in-process-releases.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex } from '../../support/vectors.ts';
import { readAppInfo } from '../../support/x509/app-extensions.ts';

const METHODS = ['GetKmsKey', 'GetAppKey', 'GetKey', 'SignCert', 'IssueSvid', 'IssueJwtSvid'] as const;
const ON_SECOND_ROOT = { epochs: registryOf('AB', 3) };
const SPIFFE_ID = `spiffe://fleet.test/app/${hex(app.appId)}`;
const [onSnp, onNitroTpm] = [await verified(snp()), await verified(nitroTpm())];
const refuse = (message: string) => () => Promise.reject(new Error(message));
const challengeOf = (second: number): Uint8Array => trustDomain.bundle(keyring, NOW + second).challenge;

it('this file has every releasing method', () => expect(Object.keys(RELEASING_METHODS)).toEqual(METHODS));

describe.each(METHODS)('%s', (method) => {
  it('has a record, and gives nothing if the record cannot be written', async () => {
    const kms = releasing(ON_SECOND_ROOT);
    await kms[method]();
    expect(kms.recorded).toMatchObject([{ method, peer: 'tcp:192.0.2.1:1', verified: { variant: 'dstack-tdx' } }]);
    const full = releasing(ON_SECOND_ROOT, { releases: { append: refuse('the disk is full') } });
    await expect(full[method]()).rejects.toThrow('the disk is full');
  });

  it('gives nothing while the policy refuses the KMS or the caller', async () => {
    const self = { ...NO_SELF_AUTHORIZATION, check: refuse('not this KMS'), checkHandover: refuse('not this KMS') };
    await expect(releasing({}, { self })[method]()).rejects.toThrow('not this KMS');
    const { rules } = rulesOf({ app: 'no', kms: 'no' });
    const denying = releasing({}, { rules: { ...rules, authorizer: { ...rules.authorizer, development: false } } });
    await expect(denying[method]()).rejects.toEqual(refusedWith('NOT_REGISTERED', 'not listed'));
    expect(denying.recorded).toEqual([]);
  });
});

describe.each(['SignCert', 'IssueSvid', 'IssueJwtSvid'] as const)('%s, whose evidence is in the request,', (method) => {
  it('counts as bound only on a session of the same machine', async () => {
    const ask = releasing({ requireSessionBinding: true })[method];
    await ask({ boundMachine: machine });
    await expect(ask()).rejects.toMatchObject({ code: 'SESSION_NOT_BOUND' });
    await expect(ask({ boundMachine: onSnp })).rejects.toEqual(refusedWith('SESSION_OTHER_MACHINE', 'they differ in'));
  });

  it('refuses evidence for something else, and tells whose evidence it has verified', async () => {
    const told: unknown[] = [];
    const identified = ({ variant }: typeof machine): void => void told.push(variant);
    const other = { attestation: new Uint8Array(64), ...signCsr(callerKey, CSR, new Uint8Array(64)) };
    const forOther = method === 'SignCert' ? other : { attestation: other.attestation };
    await expect(releasing()[method]({ ...forOther, identified })).rejects.toEqual(
      refusedWith('REPORT_DATA_MISMATCH', 'Quote verification failed'),
    );
    await releasing()[method]({ identified });
    expect(told).toEqual(['dstack-tdx']);
  });
});

describe.each(['GetAppKey', 'GetKey'] as const)('%s', (method) => {
  it('gives an application that stays on a root the keys of that root, unless it has pinned the current one', async () => {
    const ask = releasing({ ...ON_SECOND_ROOT, appRootEpoch: 0 })[method];
    expect(await ask({ shownRoot: 0, client: 'unpinned' })).toMatchObject({ rootEpoch: 0, appEpoch: 3 });
    expect(await ask({ shownRoot: 0, client: 'pinned' })).toMatchObject({ rootEpoch: 1, appEpoch: 3 });
  });
});

describe('GetAppKey', () => {
  it('gives no keys of a later root than the connection shows', async () => {
    await expect(releasing(ON_SECOND_ROOT).GetAppKey({ shownRoot: 0 })).rejects.toEqual(
      refusedWith('ROOT_NOT_SHOWN', 'App not allowed'),
    );
  });

  it('passes on the declared keys, if the policy has any', async () => {
    expect((await releasing({ declaredKeys: ['a'] }).GetAppKey()).declaredKeys).toEqual({ names: ['a'] });
    expect(await releasing().GetAppKey()).not.toHaveProperty('declaredKeys');
  });
});

describe('GetKey', () => {
  it("derives the key of a name from the application's key", async () => {
    const kms = releasing(ON_SECOND_ROOT);
    const { k256Key } = await kms.GetAppKey();
    const { key } = await kms.GetKey({ name: 'wallet' });
    expect(hex(key)).toBe(Buffer.from(hkdfSync('sha256', k256Key, 'RATLS', 'wallet', 32)).toString('hex'));
    expect(kms.recorded[1]?.keyName).toBe('wallet');
  });

  it('refuses a name that the policy does not declare, and one that is none', async () => {
    await expect(releasing().GetKey({ name: 'undeclared' })).rejects.toMatchObject({ code: 'KEY_NOT_FOUND' });
    await expect(releasing().GetKey({ name: '' })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });
});

describe('GetKmsKey', () => {
  it('gives nothing while the handover is off', async () => {
    const kms = releasing(ON_SECOND_ROOT, { handover: new Handover('off', () => 0, true) });
    await expect(kms.GetKmsKey()).rejects.toMatchObject({ code: 'HANDOVER_CLOSED' });
  });

  it('gives a root after the first only on a bound session or on the admin listener', async () => {
    const kms = releasing(ON_SECOND_ROOT);
    await expect(kms.GetKmsKey({ sessionBound: false })).rejects.toEqual(
      refusedWith('SESSION_NOT_BOUND', 'roots after epoch 0'),
    );
    expect((await kms.GetKmsKey({ sessionBound: false, listener: 'admin' })).roots).toHaveLength(2);
  });
});

describe('SignCert', () => {
  const { notBefore: start, notAfter: end } = defaultValidity(NOW);
  const leafOf = (chain: readonly string[]) => new X509Certificate(chain[0] ?? '');
  const between = (from: number | null, to: number | null): Partial<CsrConfig> => ({
    notBefore: from === null ? null : BigInt(from),
    notAfter: to === null ? null : BigInt(to),
  });

  it("returns the leaf as it was asked for, the application's CA and the root of its epoch", async () => {
    const kms = releasing(ON_SECOND_ROOT);
    const wanted = { organization: 'Us', subjectAltNames: ['app.test'], withAttestation: true };
    const chain = await kms.SignCert({}, wanted);
    const [leaf, ca] = [leafOf(chain), leafOf(chain.slice(1))];
    expect(leaf).toMatchObject({ subject: 'O=Us\nCN=app', subjectAltName: 'DNS:app.test' });
    expect(leaf.verify(ca.publicKey)).toBe(true);
    expect(chain.slice(2)).toEqual([keyring.at(1).rootCa.certificatePem]);
    expect(readEvidence(parseCertificate(leaf.raw))).toMatchObject({ kind: 'versioned' });
    expect(readAppInfo(parseCertificate(leaf.raw))).toBeNull();
    expect(kms.recorded[0]?.certificate).toMatchObject({ appId: hex(app.appId), subject: 'app', names: ['app.test'] });
  });

  it("links a gateway's chain to the oldest root in use", async () => {
    const chain = await releasing({ ...ON_SECOND_ROOT, gatewayAppId: 'any' }).SignCert(
      {},
      { subject: 'dstack-gateway' },
    );
    expect(chain).toHaveLength(4);
    expect(chain.at(-1)).toBe(keyring.at(0).rootCa.certificatePem);
  });

  it.each([
    [NOW + 5, NOW + 6, NOW + 5, NOW + 6],
    [null, NOW + 1, start, NOW + 1],
    [null, Number(LAST_SECOND), start, end],
  ])('asked for the time from %s to %s, certifies that from %s to %s', async (from, to, notBefore, notAfter) => {
    const kms = releasing();
    const leaf = leafOf(await kms.SignCert({}, between(from, to)));
    expect([leaf.validFromDate, leaf.validToDate].map((date) => date.getTime() / 1000)).toEqual([notBefore, notAfter]);
  });

  it.each<[string, Partial<CsrConfig>]>([
    ['not_after has passed', between(null, NOW)],
    ['not_before must be earlier', between(NOW + 5, NOW + 5)],
    ['is a name of the KMS', { subjectAltNames: ['kms.example.com'] }],
  ])('refuses a request in which %s', async (reason, wanted) => {
    await expect(releasing().SignCert({}, wanted)).rejects.toEqual(refusedWith('INVALID_ARGUMENT', reason));
  });

  it('of version 1 has a quote and an event log, which must be for the certified key too', async () => {
    const [quote, eventLog] = [Uint8Array.of(1), '[]'];
    const head = new ScaleWriter().string(CSR_CONFIRM).bytes(callerKey.spki).bool(false).string('app');
    const csr = head.raw(new Uint8Array(4)).bytes(quote).string(eventLog).finish();
    const given: unknown[] = [];
    const verifier = { verify: async (evidence: unknown) => (given.push(evidence), machine) };
    await releasing({}, { verifier }).SignCert({ apiVersion: 1, csr, signature: callerKey.sign(csr) });
    const reportData = certificateReportData(callerKey.spki);
    expect(given).toEqual([{ evidence: { kind: 'legacy-tdx', quote, eventLog }, reportData, sender: '' }]);
  });
});

describe.each(['IssueSvid', 'IssueJwtSvid'] as const)('%s', (method) => {
  it.each([
    ['has expired', challengeOf(-121)],
    ['is not from GetIdentityBundle', challengeOf(0).subarray(0, 39)],
  ])('refuses a challenge that %s', async (reason, challenge) => {
    await expect(releasing()[method]({ challenge })).rejects.toEqual(refusedWith('UNAUTHORIZED', reason));
  });
});

describe('IssueSvid', () => {
  it("certifies the application's names, and those of the policy", async () => {
    const kms = releasing({ identityNames: ['db.test'] });
    const { spiffeId, certificate } = await kms.IssueSvid({ challenge: challengeOf(-10) });
    const names = [SPIFFE_ID, `${hex(app.appId)}.app.fleet.test`, 'db.test'];
    expect(spiffeId).toBe(SPIFFE_ID);
    for (const name of names) expect(new X509Certificate(certificate).subjectAltName).toContain(name);
    const validity = { notBefore: NOW - 70, notAfter: NOW + 3600 };
    expect(kms.recorded[0]?.certificate).toMatchObject({ names, validity, usages: ['serverAuth', 'clientAuth'] });
    const plain = releasing();
    await plain.IssueSvid();
    expect(plain.recorded[0]?.certificate?.names).toEqual(names.slice(0, 2));
  });

  it.each([
    ['signature is not that of public_key', { signature: callerKey.sign(Buffer.from('other')) }],
    ['public_key must be', { publicKey: new Uint8Array(91) }],
  ])('refuses a request: %s', async (reason, more) => {
    await expect(releasing().IssueSvid(more)).rejects.toEqual(refusedWith('INVALID_ARGUMENT', reason));
  });
});

describe('IssueJwtSvid', () => {
  const { composeHash, osImageHash, instanceId } = shownBootInfo(machine, { view: 'boot-time' });
  const publicKey = createPublicKey(trustDomain.authority(keyring).tokenKey.privateKey);
  const read = (token: string) => jwtVerify(token, publicKey, { currentDate: new Date(NOW * 1000), typ: 'JWT' });

  it.each([
    [-99, -99],
    [50, 0],
  ])('with a challenge of second %i, signs what the evidence shows as of second %i', async (made, issued) => {
    const kms = releasing();
    const { token, ...answer } = await kms.IssueJwtSvid({ challenge: challengeOf(made), audiences: ['a', 'b'] });
    const [issuedAt, expiresAt] = [NOW + issued, NOW + issued + 100];
    const record = kms.recorded[0]?.token;
    expect(record).toEqual({ id: expect.any(String), subject: SPIFFE_ID, audiences: ['a', 'b'], issuedAt, expiresAt });
    expect(answer).toEqual({ spiffeId: SPIFFE_ID, issuedAt: BigInt(issuedAt), expiresAt: BigInt(expiresAt) });
    expect((await read(token)).payload).toEqual({
      iss: 'https://issuer.test',
      sub: SPIFFE_ID,
      aud: ['a', 'b'],
      iat: issuedAt,
      exp: expiresAt,
      jti: record?.id,
      compose_hash: composeHash,
      os_image_hash: osImageHash,
      instance_id: instanceId,
      platform: 'dstack-tdx',
      tcb_status: 'UpToDate',
    });
  });

  it('claims no image that was not checked', async () => {
    const { token } = await releasing({}, { rules: rulesOf({ imagesUnverified: true }).rules }).IssueJwtSvid();
    expect((await read(token)).payload).not.toHaveProperty('os_image_hash');
  });

  it('claims no TCB status that AWS does not state', async () => {
    const rules = { ...rulesOf({ imagesUnverified: true }).rules, nitroTpmKeyRelease: true };
    const { token } = await releasing({}, { rules, verifier: { verify: async () => onNitroTpm } }).IssueJwtSvid();
    const { payload } = await read(token);
    expect(payload).toMatchObject({ platform: onNitroTpm.variant });
    expect(payload).not.toHaveProperty('tcb_status');
  });

  it('refuses a token that would have expired, a wrong audience, and any token without an issuer', async () => {
    const ask = releasing({ tokenAudiences: ['a'] }).IssueJwtSvid;
    await expect(ask({ challenge: challengeOf(-100) })).rejects.toMatchObject({ code: 'NOT_READY' });
    await expect(ask({ audiences: [] })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    await expect(ask({ audiences: ['b'] })).rejects.toMatchObject({ code: 'NOT_REGISTERED' });
    const noIssuer = new TrustDomain({ issuer: null, tokenLifetime: 100, trustDomain: null, svidLifetime: 3600 });
    await expect(releasing({}, { trustDomain: noIssuer }).IssueJwtSvid()).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });
});

it('GetIdentityBundle publishes no CA of a KMS that the policy refuses', async () => {
  expect(await identityBundle(releasing().dependencies)).toMatchObject({ trustDomain: 'fleet.test', rootEpoch: 1 });
  const self = { ...NO_SELF_AUTHORIZATION, checkRecent: refuse('not this KMS') };
  await expect(identityBundle(releasing({}, { self }).dependencies)).rejects.toThrow('not this KMS');
});
