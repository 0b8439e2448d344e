// A twin is a boot on the same processor that the policy refuses. It has copied the attested TLS key of the listed machine.
import { randomBytes, sign } from 'node:crypto';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ANY_TCB, STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import type { CollateralGetter } from '../../../src/attestation/collateral.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { createKmsClient } from '../../../src/client/kms-client.ts';
import { proveWith } from '../../../src/client/prove.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { seededKey } from '../../../src/simulator/seeded-keys.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { attestedIdentity, clock, IMAGE, machineOf, NOW, SEED, testApp } from '../../support/development-kms.ts';
import { verified, verifierOf } from '../../support/kms/callers.ts';
import { proofKeyIn } from '../../support/kms/proofs.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { openSession, sessionEvidence } from '../../support/session-client.ts';

const APP = testApp('twins');

async function booted(provider = 'aa', encrypted = '1'): Promise<EvidenceSource> {
  const machine = machineOf(APP);
  await machine.emitEvent('key-provider', Buffer.from(JSON.stringify({ name: 'local-sgx', id: provider })));
  await machine.emitEvent('storage-encrypted', Buffer.from(encrypted));
  await machine.emitEvent('system-ready', new Uint8Array());
  return machine;
}

/** The same boot under a TDX module of level 2 in place of 3. */
function outdated(machine: EvidenceSource): EvidenceSource {
  const { privateKey: key } = seededKey(SEED, 'p256', 'tdx-attestation-key');
  return {
    ...machine,
    async attest(reportData) {
      const made = await machine.attest(reportData);
      if (made.platform.kind !== 'tdx') throw new Error('not TDX');
      const quote = made.platform.quote.with(48, 2);
      quote.set(sign('sha256', quote.subarray(0, 632), { key, dsaEncoding: 'ieee-p1363' }), 636);
      return { ...made, platform: { ...made.platform, quote } };
    },
  };
}

/** Rates level 3 as up to date, and level 2 as out of date. */
function twoLevels(): CollateralGetter {
  const pki = createDevelopmentTdxPki(SEED);
  const usual = createDevelopmentCollateral(pki, { now: NOW });
  const info = JSON.parse(usual.tcbInfo);
  const older = { ...structuredClone(info.tcbLevels[0]), tcbStatus: 'OutOfDate' };
  older.tcb.tdxtcbcomponents[0].svn = 2;
  const tcbInfo = JSON.stringify({ ...info, tcbLevels: [...info.tcbLevels, older] });
  const signed = { ...usual, tcbInfo, tcbInfoSignature: pki.keys.tcbSigner.sign(Buffer.from(tcbInfo)) };
  return { getCollateral: async () => signed };
}

const listed = await booted();
const collateral = twoLevels();
const TWINS = [
  ['key-provider', await booted('bb')],
  ['storage-encrypted', await booted('aa', '0')],
  ['tcbStatus', outdated(listed)],
] as const;

/** A KMS whose appraisal accepts any firmware, and whose policy lists one machine as a KMS and as an application. */
async function startKms(evidence: Pick<EvidenceSource, 'attest'> = listed): Promise<Replica> {
  const core = { ...STANDALONE, require_session_binding: true, appraisal: { accepted_tcb_statuses: 'any' } };
  const kms = new Replica({ core, overrides: { clock, collateral, evidence } });
  const { mrAggregated } = bootInfo(await verified(listed), { view: 'runtime' });
  kms.policy = JSON.stringify({
    osImages: [hex(IMAGE)],
    kms: { mrAggregated: [mrAggregated], allowAnyDevice: true },
    apps: { [hex(APP.appId)]: { composeHashes: [hex(APP.composeHash)], allowAnyDevice: true } },
  });
  await kms.start();
  await kms.openWindow();
  return kms;
}

/** Shows the certificate of `certified`, answers the challenge from `answering`, and asks for keys. */
async function ask({ port, workspace }: Replica, certified: EvidenceSource, answering: EvidenceSource) {
  const identity = await attestedIdentity(port, certified, proofKeyIn(workspace, APP));
  const session = await openSession('prpc over HTTP/1.1', port, identity);
  onTestFinished(session.close);
  const nonce = (await session.call('GetSessionChallenge')).bytes('nonce');
  const attestation = await sessionEvidence(answering, session.exporter, identity.cert, nonce);
  const bound = await session.call('BindSession', { attestation });
  const [roots, key] = [await session.call('GetKmsKey'), await session.call('GetKey', { name: 'a' })];
  return { refusal: bound.json['error'], hasRoots: 'keys' in roots.json, hasKey: 'key' in key.json };
}

describe.each(TWINS)('a twin with another %s', (fact, twin) => {
  it('gets no root and no key with the copied TLS key', async () => {
    const kms = await startKms();
    expect(await ask(kms, listed, listed)).toEqual({ refusal: undefined, hasRoots: true, hasKey: true });
    expect(await ask(kms, twin, twin)).toMatchObject({ refusal: undefined, hasRoots: false });
    expect(await ask(kms, listed, twin)).toEqual({
      refusal: expect.stringContaining(`differ in ${fact}`),
      hasRoots: false,
      hasKey: false,
    });
  });

  it('does not pass for the KMS', async () => {
    let machine = listed;
    const kms = await startKms({ attest: (reportData) => machine.attest(reportData) });
    const client = createKmsClient({
      url: kms.url,
      evidence: listed,
      verifier: verifierOf({ ...listed, collateral }),
      appraisal: { ...STRICT_POLICY, ...ANY_TCB },
      rootPem: null,
      rootSpki: null,
      insecureAllowUnattestedKms: false,
      bindSession: true,
      prove: proveWith(() => proofKeyIn(kms.workspace, APP)),
      clock,
      random: randomBytes,
    });
    expect((await client.getKey('a')).key).toHaveLength(32);
    machine = twin;
    await expect(client.getKey('a')).rejects.toMatchObject({
      code: 'KMS_NOT_TRUSTED',
      cause: { code: 'SESSION_OTHER_MACHINE', message: expect.stringContaining(fact) },
    });
  });
});

it('a key from outdated firmware is judged as that, also when a current boot binds it', async () => {
  expect(await ask(await startKms(), outdated(listed), listed)).toEqual({
    refusal: undefined,
    hasRoots: false,
    hasKey: false,
  });
});
