// Tells an operator how to change the policy by hand, where the fleet commands cannot or must not.
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import { shellWord } from '../../shell-word.ts';
import { type Change, withValues } from './change.ts';

export const isOnChain = ({ config }: FleetFile): boolean => config.authApi.type === 'chain';

export const instructions = ({ edits }: Change): string => `Change the policy: ${withValues(edits)}.`;

export function kmsCommand(fleet: FleetFile, action: 'allow' | 'revoke', measurements: readonly string[]): string {
  if (!isOnChain(fleet))
    return `dstack policy ${action}-kms --measurement ${measurements.join(' --measurement ')} ${policyOptions(fleet)}`;
  const entries = `--mr-aggregated ${measurements.join(' --mr-aggregated ')}`;
  return `dstack chain ${action === 'allow' ? 'register' : 'revoke'} ${entries} --config ${shellWord(fleet.path)}`;
}

/** `dstack fleet status` then reads those applications' contracts, and knows the root that each version pins. */
export const namesAppsOnChain = (fleet: FleetFile): boolean => isOnChain(fleet) && fleet.apps.length > 0;
