// A provider of the chain that has no `ca` in fleet.toml gets the certificates in pins/<host>.pem.
import { isTable, mergeDocuments, valueAt } from '../../../lib/config/merge.ts';
import { isLoopbackUrl } from '../../../lib/encoding/loopback.ts';
import { readPin } from '../fleet-folder/cloud.ts';
import type { Folder } from '../fleet-folder/paths.ts';
import type { Settings } from './machine-settings.ts';

function providersIn(settings: unknown): readonly unknown[] {
  const providers = valueAt(settings, 'core.auth_api.chain.rpc_urls');
  return Array.isArray(providers) ? providers : [];
}

/** The address of a provider that needs a pin and has none; otherwise null. */
function unpinnedUrl(provider: unknown): URL | null {
  const url = URL.parse(String(isTable(provider) ? provider['url'] : provider));
  return url?.protocol === 'https:' && !isLoopbackUrl(url) && valueAt(provider, 'ca') === undefined ? url : null;
}

/** The providers that have neither `ca` nor a file, unless the settings do without pins. */
export function providersWithoutPins(folder: Folder, settings: unknown): URL[] {
  if (valueAt(settings, 'core.auth_api.insecure_allow_public_cas') === true) return [];
  return providersIn(settings)
    .flatMap((provider) => unpinnedUrl(provider) ?? [])
    .filter(({ hostname }) => readPin(folder, hostname) === null);
}

export function withProviderPins(settings: Settings, folder: Folder): Settings {
  const given = providersIn(settings);
  const pinned = given.map((provider) => {
    const url = unpinnedUrl(provider);
    const ca = url && readPin(folder, url.hostname);
    return ca === null ? provider : { ...(isTable(provider) ? provider : { url: provider }), ca };
  });
  return given.length === 0
    ? settings
    : mergeDocuments(settings, { core: { auth_api: { chain: { rpc_urls: pinned } } } });
}
