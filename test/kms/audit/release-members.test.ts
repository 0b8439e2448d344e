import { expect, it } from 'vitest';
import { admit } from '../../../src/kms/admission/admit.ts';
import { AuditKeys } from '../../../src/kms/audit/log-checkpoint.ts';
import { releaseMembers } from '../../../src/kms/audit/release-members.ts';
import { nitroTpm, rulesOf, snp, tdx, verified } from '../../support/kms/callers.ts';
import { keys } from '../../support/kms/root-keys.ts';

it.each([
  ['TDX', tdx(), 'UpToDate', undefined],
  ['a NitroTPM', nitroTpm(), '', undefined],
  ['SEV-SNP with a revocation list', snp(), '', true],
  ['SEV-SNP without one', snp(), '', false],
])('the record says what was found of %s', async (_, machine, tcbStatus, revocationChecked) => {
  const found = await verified(machine);
  const { platform } = found;
  const caller =
    platform.kind === 'sev-snp'
      ? { ...found, platform: { ...platform, revocationChecked: revocationChecked === true } }
      : found;
  const rules = { ...rulesOf({ sevSnpKeyRelease: true, imagesUnverified: true }).rules, nitroTpmKeyRelease: true };
  const admission = await admit({ verified: caller, vmConfig: '', view: 'runtime', operation: 'app_get_key' }, rules);
  const record = releaseMembers(
    { method: 'GetAppKey', peer: '', verified: caller, admission },
    new AuditKeys(keys.k256),
  );
  expect({ revocationChecked: undefined, ...record }).toMatchObject({ tcbStatus, revocationChecked });
});
