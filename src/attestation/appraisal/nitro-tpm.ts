import { type Claim, claimOf } from './claim.ts';

export const UNSTATED_BY_AWS = ['page-removal-hidden', 'tcb-status', 'advisories', 'tcb-evaluation-number'] as const;

/**
 * The claims of an EC2 instance with a NitroTPM. This is measured boot under AWS's hypervisor: the document says
 * nothing about who can read the instance's memory, and AWS publishes no TCB status. The image is checked separately.
 */
export function nitroTpmClaims(): readonly Claim[] {
  return [
    claimOf('debug-disabled', 'none', null),
    ...UNSTATED_BY_AWS.map((name) => claimOf(name, 'none', null)),
    claimOf('image-measured', 'none', null),
    claimOf('application-measured', 'affirming', true),
  ];
}
