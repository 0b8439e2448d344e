import { X509Certificate } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { callerIdentification } from '../../../src/http/caller/identify-caller.ts';
import type { AttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { recordedAnswers } from '../../../src/attestation/dcap/recorded-answers.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import type { Caller } from '../../../src/http/caller/caller.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { RECORDED_AT, vectorText, recordedClient } from '../../support/recorded-kms.ts';

const peer = { kind: 'tcp', address: '127.0.0.1', port: 1 } as const;
const certificate = Uint8Array.from(new X509Certificate(recordedClient().cert).raw);
const [root = new Uint8Array()] = parsePemChain(vectorText('evidence/roots/tdx.pem'), 1);
const collateral = recordedAnswers(vectorText('evidence/collateral.json'));

let now = RECORDED_AT;
const clock = (): number => now;
const genuine = createAttestationVerifier({ roots: { ...vendorRoots(), tdx: root }, collateral, clock });

function identification(verifier: AttestationVerifier = genuine) {
  now = RECORDED_AT;
  return callerIdentification(verifier, { clock, maxAgeSeconds: 600 });
}
const failing = (error: Error): AttestationVerifier => ({
  verify: async () => {
    throw error;
  },
});
const info = (der: Uint8Array | null) => ({ peer, tlsSocket: null, certificate: der });

describe('who is calling', () => {
  it('is nobody in particular without a certificate, and with one that carries no evidence', async () => {
    const { identify, isCurrent } = identification();
    expect(await identify(info(null))).toEqual({ peer, evidence: { status: 'none' } });
    expect(isCurrent(await identify(info(null)))).toBe(true);
    const plain = Uint8Array.from(new X509Certificate(vectorText('kms/dir/tmp-ca.crt')).raw);
    expect(await identify(info(plain))).toEqual({ peer, evidence: { status: 'none' } });
  });

  it('is for the verifier to read out of the evidence, which knows who sent it', async () => {
    const given: unknown[] = [];
    const { identify } = identification({
      verify: async (evidence) => (
        given.push(evidence),
        Promise.reject(new VerificationError('ATTESTATION_MALFORMED', 'x'))
      ),
    });
    await identify(info(certificate));
    expect(given).toEqual([
      {
        evidence: { kind: 'versioned', attestation: expect.any(Uint8Array) },
        reportData: expect.any(Uint8Array),
        sender: '127.0.0.1',
      },
    ]);
  });

  it('is verified under the configured root, and refused under the vendor’s', async () => {
    expect(await identification().identify(info(certificate))).toMatchObject({
      evidence: { status: 'verified', verified: { variant: 'dstack-tdx' } },
    });
    const strict = createAttestationVerifier({ roots: vendorRoots(), collateral, clock });
    expect(await identification(strict).identify(info(certificate))).toMatchObject({
      evidence: { status: 'refused', error: { name: 'VerificationError' } },
    });
  });

  it('is asked again when the evidence has aged, expired, or the clock went back', async () => {
    const { identify, isCurrent } = identification();
    const caller = await identify(info(certificate));
    const at = (time: number): boolean => {
      now = time;
      return isCurrent(caller);
    };
    expect([at(RECORDED_AT), at(RECORDED_AT + 599), at(RECORDED_AT + 600), at(RECORDED_AT - 1)]).toEqual([
      true,
      true,
      false,
      false,
    ]);
    if (caller.evidence.status !== 'verified') throw new Error('not verified');
    const { verified } = caller.evidence;
    const ending: Caller = {
      peer,
      evidence: { status: 'verified', verified: { ...verified, validUntil: RECORDED_AT + 10 } },
    };
    now = RECORDED_AT + 10;
    expect(isCurrent(ending)).toBe(true);
    now = RECORDED_AT + 11;
    expect(isCurrent(ending)).toBe(false);
  });

  it('stays refused for what is not genuine or not acceptable, but not for collateral that was missing or too much to do', async () => {
    const after = async (error: Error): Promise<boolean> => {
      const { identify, isCurrent } = identification(failing(error));
      const caller = await identify(info(certificate));
      expect(caller).toMatchObject({ evidence: { status: 'refused', error } });
      return isCurrent(caller);
    };
    expect(await after(new VerificationError('RTMR3_MISMATCH', 'x'))).toBe(true);
    expect(await after(new AppraisalError('DEBUG_MODE', 'x'))).toBe(true);
    expect(await after(new CollateralError('COLLATERAL_UNAVAILABLE', 'x'))).toBe(false);
    expect(await after(new ServiceError('RESOURCE_EXHAUSTED', 'x'))).toBe(false);
  });

  it('is not settled by a fault of ours', async () => {
    await expect(identification(failing(new TypeError('bug'))).identify(info(certificate))).rejects.toThrow(TypeError);
  });
});

describe('a new connection', () => {
  /** Its verifier accepts once, as if the platform were then revoked. */
  async function verifiedOnce(maxAgeSeconds: number, validFor: number) {
    now = RECORDED_AT;
    let calls = 0;
    const verify: AttestationVerifier['verify'] = async (evidence) => {
      if (calls++ > 0) throw new VerificationError('CERTIFICATE_REVOKED', 'revoked');
      return { ...(await genuine.verify(evidence)), validUntil: RECORDED_AT + validFor };
    };
    const { identify } = callerIdentification({ verify }, { clock, maxAgeSeconds });
    await identify(info(certificate));
    return identify;
  }

  it.each([
    [4, 600, 600, 'verified'],
    [5, 600, 600, 'refused'],
    [-1, 600, 600, 'refused'],
    [2, 2, 600, 'refused'],
    [2, 600, 1, 'refused'],
  ])(
    'after %i s, with a maximum age of %i s and collateral for %i s, is %s',
    async (after, maxAge, validFor, status) => {
      const identify = await verifiedOnce(maxAge, validFor);
      now += after;
      const other = { ...peer, port: 2 };
      expect(await identify({ ...info(certificate), peer: other })).toMatchObject({
        peer: other,
        evidence: { status },
      });
    },
  );

  it('inherits no refusal', async () => {
    const verifiers = [genuine, failing(new VerificationError('CERTIFICATE_REVOKED', 'revoked'))];
    const { identify } = identification({ verify: (evidence) => (verifiers.pop() ?? genuine).verify(evidence) });
    for (const status of ['refused', 'verified'])
      expect(await identify(info(certificate))).toMatchObject({ evidence: { status } });
  });

  it('shares no verdict with a certificate that differs in one bit', async () => {
    const identify = await verifiedOnce(600, 600);
    const other = certificate.map((byte, at) => (at === certificate.length - 1 ? byte ^ 1 : byte));
    expect(await identify(info(other))).toMatchObject({ evidence: { status: 'refused' } });
  });
});
