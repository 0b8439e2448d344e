import { hex } from '../../lib/encoding/hex.js';
import { AppraisalError } from '../../lib/errors/appraisal-error.js';
import type { AppInfo } from '../../lib/x509/app-info-extension.js';
import { type Claim, claimOf, contraindicated } from './claim.js';
import type { MeasurementLists } from './policy.js';

const FIELDS: readonly (keyof MeasurementLists)[] = ['osImageHash', 'mrSystem', 'mrAggregated', 'deviceId'];

/**
 * The claim `measurements-listed`: every configured list contains the evidence's value. Refusal:
 * MEASUREMENT_NOT_LISTED, naming the field.
 * @param info called only when there is a list to compare with
 * @param legacyDeviceId matches in place of the device id, hex
 */
export function listedClaim(lists: MeasurementLists, info: () => AppInfo, legacyDeviceId?: string): Claim {
  const asked = FIELDS.filter((field) => lists[field] !== null);
  if (asked.length === 0) return claimOf('measurements-listed', 'none', null);
  const found = info();
  for (const field of asked) {
    const value = hex(found[field]);
    const alias = field === 'deviceId' ? legacyDeviceId : undefined;
    if (lists[field]?.some((listed) => listed === value || listed === alias) === true) continue;
    return contraindicated(
      'measurements-listed',
      value,
      new AppraisalError('MEASUREMENT_NOT_LISTED', `${field} ${value} is not on the list`),
    );
  }
  return claimOf('measurements-listed', 'affirming', asked);
}
