import { existsSync } from 'node:fs';
import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import { platformOf } from '../../../attestation/tee-variant.ts';
import { isDenial } from '../../../kms/authorization/denial.ts';
import { auditDirectory } from '../../../kms/audit/directory.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { DEFAULT_PLATFORMS } from '../../../kms/policy/file/platform-denial-reasons.ts';
import { POLICY_FORMAT } from '../../../kms/policy/file/policy-format.ts';
import { readJsonFile } from '../../../lib/config/json-file.ts';
import { onLog } from '../../audit/log-directory.ts';
import { shellWord } from '../../shell-word.ts';
import {
  lockoutLines,
  lockouts,
  PROOF_ADVICE,
  proofNotices,
  type Standing,
  standingIn,
  UNKNOWN_POLICY,
} from './lockouts.ts';
import { servedApps } from './past-releases.ts';
import { askPolicy } from './policy.ts';
import { type Trial, trial } from './trial.ts';

export interface PastOptions {
  /** Folders with the logs of the KMSs that this one replaces. */
  readonly auditLog?: readonly string[];
  /** The ids of the applications that may be locked out. */
  readonly without?: readonly string[];
}

/** Would this KMS still serve the applications in its own audit log, and in those given? No row without any log. */
export function tryServedApplications(
  config: KmsConfig,
  { auditLog = [], without = [] }: PastOptions,
): Promise<Trial>[] {
  const own = auditDirectory(config);
  const folders = [...(own !== null && existsSync(own) ? [own] : []), ...auditLog];
  if (folders.length === 0) return [];
  const { authApi } = config;
  const run = async () => {
    // A mistyped folder must not pass for a log without applications.
    for (const folder of auditLog) await onLog(folder, async () => undefined);
    const apps = await servedApps(folders);
    if (apps.size === 0) return { says: 'the log has none' };
    const found = await lockouts(apps, config, standingUnder(config), without);
    const policy = authApi.type === 'file' ? shellWord(authApi.path) : '<policy>';
    const refusals = found.flatMap((one) => lockoutLines(one, one.command && `${one.command} --policy ${policy}`));
    const notices = proofNotices(apps);
    const says = [
      ...(found.length > 0 ? refusals : [`none of the ${apps.size} in the log would be refused for its platform.`]),
      ...(notices.length > 0 ? [`${notices.join('; ')}. ${PROOF_ADVICE}`] : []),
    ];
    return {
      status: found.length > 0 ? ('failed' as const) : ('ok' as const),
      says: says.join(' '),
      ...(notices.length > 0 && { untried: 'whether the applications send a proof' }),
    };
  };
  return [trial('served applications', folders.join(', '), run)];
}

function standingUnder(config: KmsConfig): (machine: BootInfo) => Standing | Promise<Standing> {
  const { authApi } = config;
  if (authApi.type === 'webhook') return (machine) => standingAtService(config, machine);
  if (authApi.type !== 'file') return UNKNOWN_POLICY;
  const { json, conflicts } = readJsonFile(authApi.path);
  const { apps } = POLICY_FORMAT.understand(json, conflicts).parts;
  return apps === null ? UNKNOWN_POLICY : (machine) => standingIn(apps, machine);
}

/** A service does not show its entries. It refuses a machine for its platform if it allows the same machine on TDX. */
async function standingAtService(config: KmsConfig, machine: BootInfo): Promise<Standing> {
  if (DEFAULT_PLATFORMS.includes(platformOf(machine.teeVariant))) return 'admitted';
  const isAllowed = (info: BootInfo): Promise<boolean> =>
    askPolicy(config, (policy) => policy.authorizeApp(info, 'app_get_key')).then(
      () => true,
      (error: unknown) => (isDenial(error) ? false : Promise.reject(error)),
    );
  if (await isAllowed(machine)) return 'admitted';
  const { gcpProject: _project, ...elsewhere } = machine;
  return (await isAllowed({ ...elsewhere, teeVariant: 'dstack-tdx' })) ? 'unnamed' : 'admitted';
}
