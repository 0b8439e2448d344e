import { describe, expect, it } from 'vitest';
import { cpuidText, levelsOf } from '../../../src/attestation/sev-snp/firmware.ts';
import type { SnpTcbRequirements } from '../../../src/attestation/sev-snp/tcb-requirements.ts';
import { admit } from '../../../src/kms/admission/admit.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { withLocalSnpMinimum } from '../../../src/kms/authorization/snp-minimum.ts';
import { rulesOf, snp, verified } from '../../support/kms/callers.ts';
import { refusedWith } from '../../support/refused-with.ts';

describe('an SEV-SNP machine', async () => {
  const machine = await verified(snp());
  const { platform } = machine;
  if (platform.kind !== 'sev-snp' || platform.report.cpuId === null) throw new Error('no SEV-SNP report with a CPU');
  const { cpuId, reportedTcb } = platform.report;
  const own = { cpuid: cpuidText(cpuId), ...levelsOf(cpuId, reportedTcb) };

  async function statusUnder(minimum: SnpTcbRequirements) {
    const { rules } = rulesOf({ sevSnpKeyRelease: true });
    let forPolicy = '';
    const { bootInfo } = await admit(
      { verified: machine, vmConfig: '', view: 'runtime', operation: 'app_get_key' },
      {
        ...rules,
        authorizer: { ...rules.authorizer, sevSnpTcbRequirements: async () => minimum },
        accepted: (_verified, _as, info) => void (forPolicy = info.tcbStatus),
      },
    );
    return { forPolicy, forLog: bootInfo.tcbStatus };
  }

  it("is admitted at the policy's minimum, and not below it", async () => {
    expect(await statusUnder([own])).toEqual({ forPolicy: 'UpToDate', forLog: 'UpToDate' });
    await expect(statusUnder([{ ...own, snp: own.snp + 1 }])).rejects.toEqual(
      refusedWith('TCB_STATUS_NOT_ACCEPTED', 'below the minimum'),
    );
  });

  it('counts as up to date without a minimum, but the audit log does not say so', async () => {
    expect(await statusUnder(null)).toEqual({ forPolicy: 'UpToDate', forLog: '' });
  });
});

describe("the KMS's own minimum", () => {
  const milan = { cpuid: '00a00f11', bootloader: 4, tee: 1, snp: 20, microcode: 200 };
  const turin = { cpuid: '00b00f21', bootloader: 1, tee: 1, snp: 3, microcode: 70, fmc: 2 };
  const published = { ...milan, snp: 10, microcode: 210 };

  function inForce(ofPolicy: SnpTcbRequirements, local: SnpTcbRequirements) {
    const policy = { ...createDevPolicy(''), sevSnpTcbRequirements: async () => ofPolicy };
    return withLocalSnpMinimum(policy, local).sevSnpTcbRequirements();
  }

  it("holds where the policy has none, and comes after the policy's entries", async () => {
    expect(await inForce(null, [milan])).toEqual([milan]);
    expect(await inForce([published], [turin, milan])).toEqual([{ ...milan, microcode: 210 }, turin, milan]);
    expect(await inForce([published], null)).toEqual([published]);
  });

  it('as a floor raises each lower level of the same CPU', async () => {
    expect((await inForce([published], [turin, milan]))?.[0]).toStrictEqual({ ...milan, microcode: 210 });
    expect((await inForce([{ ...turin, fmc: 1 }], [turin]))?.[0]).toEqual(turin);
    expect((await inForce([published], [turin]))?.[0]).toEqual(published);
  });
});
