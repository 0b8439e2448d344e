import { describe, expect, it, vi } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { EvidenceSourceError } from '../../../src/lib/errors/evidence-source-error.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import type { AppAuthorizer } from '../../../src/kms/authorization/app-authorizer.ts';
import type { OwnEvidence } from '../../../src/kms/self/own-evidence.ts';
import { OwnVerdict } from '../../../src/kms/self/own-verdict.ts';
import { backupsOnly, createSelfAuthorization } from '../../../src/kms/self/self-authorization.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { createDevelopmentSnp } from '../../../src/simulator/snp/snp-platform.ts';
import { NO_SNP_ROOTS } from '../../../src/attestation/trust-roots.ts';
import { clock, machineOf, testApp } from '../../support/development-kms.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { DEFAULT_GATES } from '../../support/kms/gates.ts';

const machine = machineOf(testApp('kms'));
const verifier = createAttestationVerifier({
  roots: { ...vendorRoots(), tdx: machine.root },
  collateral: machine.collateral,
  clock,
});

const aging = { appraisal: STRICT_POLICY, clock, maxAgeSeconds: 600 };

/** Counts requests for evidence and to the policy, which refuses with the error that `decide` throws. */
function selfWith(decide: () => void, attest: () => void = () => undefined) {
  const asked = { evidence: 0, policy: 0 };
  const evidence: OwnEvidence = {
    attest: async (reportData) => {
      asked.evidence++;
      attest();
      return machine.attest(reportData);
    },
  };
  const authorizer: AppAuthorizer = {
    ...createDevPolicy('any'),
    authorizeKms: async () => {
      asked.policy++;
      decide();
      return { gatewayAppId: 'any' };
    },
  };
  return {
    asked,
    self: createSelfAuthorization({
      verdict: new OwnVerdict({ ...aging, evidence, verifier, authorizer }),
      authorizer,
      ...DEFAULT_GATES,
    }),
  };
}

describe('self-authorisation', () => {
  it('makes evidence once and asks the policy every time', async () => {
    const { asked, self } = selfWith(() => undefined);
    await Promise.all([self.check(), self.check()]);
    await self.check();
    expect(asked).toEqual({ evidence: 1, policy: 3 });
  });

  it('asks again within a second for releases only', async () => {
    const { asked, self } = selfWith(() => undefined);
    for (let call = 0; call < 3; call++) await Promise.all([self.checkRecent(), self.checkGate()]);
    expect(asked.policy).toBeLessThan(6);
    const before = asked.policy;
    await self.check();
    expect(asked.policy).toBe(before + 1);
  });

  it('fails as the fault of the KMS when it is no longer listed, and recovers with the policy', async () => {
    let listed = false;
    const { self } = selfWith(() => {
      if (!listed) throw new PolicyError('NOT_REGISTERED', 'Aggregated MR not allowed');
    });
    const error: unknown = await self.check().catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ name: 'ServiceError', code: 'INTERNAL_ERROR' });
    for (const check of [self.checkHandover, self.checkRecent]) await expect(check()).rejects.toThrow('not allowed');
    expect(messageChain(error)).toBe('KMS self authorization failed: KMS is not allowed: Aggregated MR not allowed');
    listed = true;
    await self.check();
  });

  it('sees a revocation or a rotation in public calls after a second, also where only backups are checked', async () => {
    const now = vi.spyOn(performance, 'now').mockReturnValue(0);
    let isRefused = false;
    const decide = (): undefined => {
      if (isRefused) throw new PolicyError('NOT_REGISTERED', 'refused');
    };
    const { self } = selfWith(decide);
    const both = [self, backupsOnly(self, { ...createDevPolicy(''), currentRoot: async () => decide() })];
    for (const each of both) await each.checkRecent();
    isRefused = true;
    now.mockReturnValue(1001);
    for (const each of both) await expect(each.checkRecent()).rejects.toThrow(/refused|not allowed/);
  });

  it('that is switched off still needs the consent of the policy for a backup', async () => {
    const { self } = selfWith(() => {
      throw new PolicyError('NOT_REGISTERED', 'no');
    });
    const lenient = backupsOnly(self, createDevPolicy(''));
    await Promise.all([lenient.check(), lenient.checkHandover(), lenient.checkGate()]);
    await expect(lenient.check('kms_export_keys')).rejects.toThrow('KMS is not allowed');
  });

  it('remembers no failure to make evidence', async () => {
    let absent = true;
    const { asked, self } = selfWith(
      () => undefined,
      () => {
        if (absent) throw new EvidenceSourceError('DEVICE_ABSENT', 'gone');
      },
    );
    await expect(self.check()).rejects.toMatchObject({ code: 'INTERNAL_ERROR' });
    absent = false;
    await self.check();
    expect(asked).toEqual({ evidence: 2, policy: 1 });
  });
});

describe("the gate of the KMS's own platform", () => {
  const seed = new Uint8Array(32).fill(9);
  const guest = createDevelopmentSnp({
    seed,
    app: { ...testApp('kms'), instanceId: new Uint8Array(), keyProvider: null, storageFs: '' },
    imageHash: new Uint8Array(32).fill(5),
    vmConfig: null,
    certificates: 'pair',
  });
  const snpVerifier = createAttestationVerifier({
    roots: { ...vendorRoots(), sevSnp: { ...NO_SNP_ROOTS, [guest.pki.product]: guest.root } },
    collateral: machine.collateral,
    clock,
  });
  const ownSnp: OwnEvidence = { attest: (reportData) => guest.attest(reportData) };
  const self = (sevSnpKeyRelease: boolean) =>
    createSelfAuthorization({
      verdict: new OwnVerdict({
        ...aging,
        evidence: ownSnp,
        verifier: snpVerifier,
        authorizer: createDevPolicy('any'),
      }),
      authorizer: createDevPolicy('any'),
      ...DEFAULT_GATES,
      sevSnpKeyRelease,
    });

  it('is asked about where keys of the platform are handed out, and nowhere else', async () => {
    await expect(self(false).check()).resolves.toBeUndefined();
    await expect(self(false).checkGate()).rejects.toMatchObject({
      name: 'AppraisalError',
      code: 'RELEASE_GATE_CLOSED',
    });
    await expect(self(true).checkGate()).resolves.toBeUndefined();
  });

  it('is open on other platforms, and comes after the policy', async () => {
    await expect(selfWith(() => undefined).self.checkGate()).resolves.toBeUndefined();
    const { self: denied } = selfWith(() => {
      throw new PolicyError('NOT_REGISTERED', 'no');
    });
    await expect(denied.checkGate()).rejects.toMatchObject({ code: 'INTERNAL_ERROR' });
  });
});
