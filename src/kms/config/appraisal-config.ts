import { z } from 'zod';
import { TCB_STATUSES } from '../../attestation/dcap/tcb-status.ts';
import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import { SHARED_ENCLAVE_DEVICE_ID } from '../../attestation/evidence/legacy-device-id.ts';
import { camelCased, enumValue, hexText } from '../../lib/config/values.ts';

const list = z.array(hexText(32)).max(65_536).nullable().default(null);
const status = enumValue(TCB_STATUSES).refine((text) => text !== 'Revoked', 'Revoked is never accepted');
const advisory = z.string().min(1).max(64);

/** `core.appraisal`: requirements for genuine evidence, checked before the release policy is asked. */
export const appraisalTable = z.strictObject({
  /** The accepted ratings of firmware. `"any"` leaves every status but `Revoked` to the policy. */
  accepted_tcb_statuses: z.union([z.literal('any'), z.array(status).max(8)]).default(['UpToDate']),
  /**
   * For how many seconds a host stays accepted after a [TCB recovery](docs/guides/collateral.md#intel-tcb-recoveries)
   * has made it outdated. For other statuses, the time counts from the date of its TCB level.
   */
  tcb_grace_period: z
    .number()
    .int()
    .min(0)
    .max(366 * 86_400)
    .default(0),
  /** The security advisories that are accepted with a status other than `UpToDate`, or `"any"`. */
  accepted_advisory_ids: z.union([z.literal('any'), z.array(advisory).max(1024)]).default([]),
  /** The oldest accepted edition of Intel's ratings (`tcbEvaluationDataNumber`). */
  minimum_tcb_evaluation_number: z.number().int().min(0).max(0xffff_ffff).default(0),
  /** Lists of the only accepted values. They apply to this KMS too. */
  measurements: z
    .strictObject({
      /**
       * The accepted OS images.
       * @default any
       */
      os_image_hash: list,
      /**
       * The accepted values of `mr_system`.
       * @default any
       */
      mr_system: list,
      /**
       * The accepted values of `mr_aggregated`.
       * @default any
       */
      mr_aggregated: list,
      /**
       * The accepted devices.
       * @default any
       */
      device_id: list.refine(
        (ids) => ids?.includes(SHARED_ENCLAVE_DEVICE_ID) !== true,
        `must not have ${SHARED_ENCLAVE_DEVICE_ID}, which every Nitro Enclave has: list SHA-256(PCR4) of each parent instance`,
      ),
    })
    .prefault({}),
});

/** The policy that the table describes. Debug mode cannot be allowed. */
export function appraisalPolicyOf(raw: z.infer<typeof appraisalTable>): AppraisalPolicy {
  const { accepted_tcb_statuses: statuses, measurements } = raw;
  return {
    acceptedTcbStatuses: statuses === 'any' ? TCB_STATUSES.filter((text) => text !== 'Revoked') : statuses,
    tcbGraceSeconds: raw.tcb_grace_period,
    acceptedAdvisoryIds: raw.accepted_advisory_ids,
    minimumTcbEvaluationNumber: raw.minimum_tcb_evaluation_number,
    measurements: camelCased(measurements),
    insecureAllowDebug: false,
  };
}
