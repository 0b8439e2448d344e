// All that a KMS or an enclave of the simulated cloud gets beside its measured files.
import { parse as parseToml } from 'smol-toml';
import { parse as parseYaml } from 'yaml';
import { valueAt } from '../../../../src/lib/config/merge.ts';
import { VENDOR_FOLDER, VENDOR_SETTINGS } from '../vendors.ts';

/** The site's CA and the public ones. */
export const TRUSTED_CAS = `${VENDOR_FOLDER}/trusted-cas.pem`;
const KMS_LAYER = '/opt/test/kms.json';

interface ComposeFile {
  readonly configs?: Readonly<Record<string, { readonly content?: string }>>;
  readonly services?: Readonly<Record<string, { readonly configs?: readonly { source: string; target?: string }[] }>>;
}

/** A file that does not parse is left for the real program to refuse. */
function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** The service of a Compose file that has /etc/kms/kms.toml from `configs`, with that text. */
export function kmsIn(composeFile: string): { readonly service: string; readonly toml: string } | undefined {
  const { configs = {}, services = {} } = attempt(() => parseYaml(composeFile) as ComposeFile | null) ?? {};
  for (const [service, definition] of Object.entries(services)) {
    const mounted = definition?.configs?.find(({ target }) => target === '/etc/kms/kms.toml');
    if (mounted !== undefined) return { service, toml: configs[mounted.source]?.content ?? '' };
  }
  return undefined;
}

export const settingOf = (toml: string, key: string): unknown =>
  valueAt(
    attempt(() => parseToml(toml)),
    key,
  );

/** The strict profile of a released program takes simulated evidence only by name. A later file replaces a list whole. */
export function acceptingSimulation(toml: string, table: string): { readonly accept?: readonly unknown[] } {
  if (settingOf(toml, `${table}.profile`) === undefined) return {};
  return { accept: [settingOf(toml, `${table}.accept`) ?? [], 'simulated-evidence'].flat() };
}

/** Files of a guest that add the simulated vendors and the public CAs to its KMS. The image stays as it was published. */
export function kmsTrustFiles(composeFile: string): Readonly<Record<string, string>> {
  const kms = kmsIn(composeFile);
  if (kms === undefined) return {};
  const service = {
    volumes: [`${VENDOR_FOLDER}:${VENDOR_FOLDER}:ro`, `${KMS_LAYER}:/etc/kms/kms.json:ro`],
    environment: { NODE_EXTRA_CA_CERTS: TRUSTED_CAS },
  };
  return {
    [KMS_LAYER]: JSON.stringify({ core: { ...acceptingSimulation(kms.toml, 'core'), attestation: VENDOR_SETTINGS } }),
    '/opt/test/compose.json': JSON.stringify({ services: { [kms.service]: service } }),
  };
}
