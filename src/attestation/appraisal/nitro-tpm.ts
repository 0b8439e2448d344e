import { type Claim, claimOf } from './claim.js';

/**
 * The claims of an EC2 instance with a NitroTPM. This is measured boot under AWS's hypervisor: the document says
 * nothing about who can read the instance's memory, and AWS publishes no TCB status. The image is checked separately.
 */
export function nitroTpmClaims(): readonly Claim[] {
  return [
    claimOf('debug-disabled', 'none', null),
    claimOf('page-removal-hidden', 'none', null),
    claimOf('tcb-status', 'none', null),
    claimOf('advisories', 'none', null),
    claimOf('tcb-evaluation-number', 'none', null),
    claimOf('image-measured', 'none', null),
    claimOf('application-measured', 'affirming', true),
  ];
}
