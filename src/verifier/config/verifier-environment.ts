import { mergeDocuments } from '../../lib/config/merge.js';
import { parseIfJson } from '../../lib/encoding/json-limits.js';

export type Environment = Readonly<Record<string, string | undefined>>;

const PREFIX = 'DSTACK_VERIFIER_';
/** Tells clients where the service is. */
const OF_CLIENTS = 'DSTACK_VERIFIER_URL';

/**
 * The settings in variables such as `DSTACK_VERIFIER_ATTESTATION__URLS__PCCS`, where `__` stands for a dot. Variables
 * that name no top-level key are left out: Kubernetes sets several for a Service named dstack-verifier, among them
 * `DSTACK_VERIFIER_PORT=tcp://…`.
 * @throws ConfigError CONFIG_MALFORMED
 */
export function settingsIn(
  environment: Environment,
  keys: readonly string[],
): { readonly settings: Record<string, unknown>; readonly used: string[]; readonly unused: string[] } {
  let settings: Record<string, unknown> = {};
  const [used, unused]: [string[], string[]] = [[], []];
  for (const [name, text] of Object.entries(environment)) {
    if (!name.startsWith(PREFIX) || name === OF_CLIENTS || text === undefined) continue;
    const path = name.slice(PREFIX.length).toLowerCase().split('__');
    const isSetting = keys.includes(path[0] ?? '') && !text.startsWith('tcp://');
    (isSetting ? used : unused).push(name);
    if (!isSetting) continue;
    const setting = path.reduceRight((inner, key): unknown => ({ [key]: inner }), valueOf(text.trim()));
    settings = mergeDocuments(settings, setting);
  }
  return { settings, used, unused };
}

/** Numbers, booleans, lists and quoted strings as in JSON; anything else is a string. */
function valueOf(text: string): unknown {
  return parseIfJson(text) ?? text;
}
