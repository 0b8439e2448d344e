import type { TeeVariant } from '../../attestation/tee-variant.ts';
import { parseJsonDocument } from '../../client/json-document.ts';
import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { shortQuote } from '../../lib/encoding/printable.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import type { Log } from '../../lib/log/log.ts';
import { bootFlowWroteKeys, type KeySourceInputs } from './key-source.ts';

// Upstream's boot flow enforces `requirements` of the compose file before it asks for keys (notes/guest-agent.md section
// 3.2). Where none ran, a verifier would read in the measured file a restriction that nothing has applied.

/** Those that this agent applies, and those that only permit something. */
const MET = ['platforms', 'health_check', 'health_status_file', 'unsafe_allow_disk_migration'];
const GPU_PERMISSIONS = ['allow_devtools', 'allow_debug', 'allow_insecure_boot'];
const MET_IF_FALSE = ['ephemeral_data_disk', 'attest_gpu'];

/**
 * For an agent that is about to ask a KMS. A simulated machine stands for one with a boot flow, so it only warns.
 * @param variant null where the platform is not known
 * @throws ConfigError CONFIG_INVALID naming the requirements
 */
export function checkRequirements(
  { config, compose, runtimeEventLog, log }: KeySourceInputs & { readonly log: Log },
  variant: TeeVariant | null,
): void {
  const requirements = parseJsonDocument(compose.text || '{}', 'app compose').optionalObject('requirements');
  if (requirements === null || bootFlowWroteKeys(runtimeEventLog)) return;
  const refuse = (message: string): void => {
    if (config.core.platform === 'development') log.warn({}, message);
    else throw new ConfigError('CONFIG_INVALID', message);
  };
  const platforms = requirements.value('platforms') ?? null;
  if (variant !== null && platforms !== null && !(Array.isArray(platforms) && platforms.includes(variant)))
    refuse(`requirements.platforms of the compose file does not list ${variant}`);
  const unmet = [
    ...demands(requirements, [...MET, 'gpu_policy']),
    ...demands(requirements.optionalObject('gpu_policy'), GPU_PERMISSIONS).map((key) => `gpu_policy.${key}`),
  ];
  if (unmet.length > 0)
    refuse(
      `the compose file has the requirements ${unmet.slice(0, 10).map(shortQuote).join(', ')}, which this agent does not enforce: they need an OS image whose boot flow enforces them and gets the keys`,
    );
}

function demands(fields: JsonFields | null, met: readonly string[]): string[] {
  return (fields?.keys ?? []).filter((key) => {
    const value = fields?.value(key);
    return value !== null && !met.includes(key) && !(value === false && MET_IF_FALSE.includes(key));
  });
}
