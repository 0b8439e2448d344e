import { expect, it } from 'vitest';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { snp, tdx, verified } from '../../support/kms/callers.ts';

const machines = { tdx: await verified(tdx()), snp: await verified(snp()) };

it.each<[keyof typeof machines, found: string, problem: string | null, told: string]>([
  ['snp', '', null, 'UpToDate'],
  ['snp', '', 'no minimum TCB is listed for its CPU', ''],
  ['snp', 'OutOfDate', null, 'OutOfDate'],
  ['tdx', '', null, ''],
  ['tdx', 'OutOfDate', null, 'OutOfDate'],
])('on %s with the status %j and the problem %j, a policy is told %j', (name, tcbStatus, tcbProblem, told) => {
  const platform = { ...machines[name].platform, tcbProblem };
  expect(bootInfo({ ...machines[name], platform, tcbStatus }, { view: 'runtime' }).tcbStatus).toBe(told);
});

it('has no member for what the machine lacks', () => {
  const members = Object.keys(bootInfo(machines.tdx, { view: 'runtime' }));
  for (const member of ['legacyDeviceId', 'gcpProject', 'gpus']) expect(members).not.toContain(member);
});
