import type { BootInfo } from '../../../attestation/evidence/boot-info.ts';
import type { GpusAtBoot } from '../../../attestation/evidence/measured-events.ts';
import { DRIVER_VERSION, isAtLeast, VBIOS_VERSION } from '../../../attestation/gpu/versions.ts';
import { PLATFORM_NAMES, type TeeVariant } from '../../../attestation/tee-variant.ts';
import { type AppraisalCode, AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import type { PolicyChange } from '../../authorization/app-authorizer.ts';
import type { DenialReason } from '../denial-reason.ts';
import type { AppRules } from './policy-format.ts';

const MEASURING: ReadonlySet<TeeVariant> = new Set(['dstack-tdx', 'dstack-gcp-tdx', 'dstack-aws-nitro-tpm']);

const FIRMWARE = [
  { name: 'driver', rule: 'minimumGpuDriver', claim: 'driverVersion', scheme: DRIVER_VERSION },
  { name: 'VBIOS', rule: 'minimumGpuVbios', claim: 'vbiosVersion', scheme: VBIOS_VERSION },
] as const;

const MEASURED_LATE = 'stock OS images measure GPUs only after that request';
const NO_RECORD = 'the versions of the GPUs are unknown: gpu_boot_record is missing, unusable, or not the measured one';

/** Denial reasons that concern the GPUs of a machine, judged by what it measured before it asked for keys. */
export function gpuDenialReasons({ appId, teeVariant, gpus }: BootInfo, rules: AppRules): readonly DenialReason[] {
  const wantsVersions = rules.minimumGpuDriver !== null || rules.minimumGpuVbios !== null;
  const needed = Math.max(rules.minimumGpus, wantsVersions ? 1 : 0);
  if (needed === 0) return [];
  if (!MEASURING.has(teeVariant))
    return [against('GPU_NOT_ATTESTED', `GPUs are needed, but ${PLATFORM_NAMES[teeVariant]} does not measure them`)];
  const tooFew = `${needed === 1 ? 'a GPU is' : `${needed} GPUs are`} needed, but the machine measured ${gpus?.count ?? 0} before it asked for keys`;
  if (gpus === undefined) return [against('GPU_NOT_ATTESTED', `${tooFew}; ${MEASURED_LATE}`)];
  const found: DenialReason[] = [];
  if (gpus.count < needed)
    found.push(against('GPU_NOT_ATTESTED', tooFew, { place: `apps.${appId}.minimumGpus`, text: String(gpus.count) }));
  if (!gpus.isProtected)
    found.push(
      against('GPU_NOT_PROTECTED', 'developer tools or debug mode of a GPU are on, or its firmware is unverified'),
    );
  else if (wantsVersions) found.push(...versionDenialReasons(gpus, rules));
  return found;
}

function versionDenialReasons({ devices }: GpusAtBoot, rules: AppRules): readonly DenialReason[] {
  if (devices === undefined) return [against('GPU_VERSION_NOT_ACCEPTED', NO_RECORD)];
  return FIRMWARE.flatMap(({ name, rule, claim, scheme }) => {
    const lowest = rules[rule];
    const older = devices.find((gpu) => lowest !== null && !isAtLeast(gpu[claim], lowest, scheme))?.[claim];
    if (older === undefined) return [];
    const shown = scheme.form.test(older) ? older : 'of an unknown version';
    const family = scheme.hasFamily ? ', with the same first number' : '';
    return [
      against('GPU_VERSION_NOT_ACCEPTED', `a GPU has ${name} ${shown}, but at least ${lowest} is needed${family}`),
    ];
  });
}

function against(code: AppraisalCode, detail: string, change: PolicyChange | null = null): DenialReason {
  return { error: new AppraisalError(code, detail), change };
}
