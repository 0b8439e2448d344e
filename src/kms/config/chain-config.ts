import { z } from 'zod';
import { isLoopbackUrl } from '../../lib/encoding/loopback.ts';
import { duration } from '../../lib/config/duration.ts';
import { camelCased, enumValue, hexText } from '../../lib/config/values.ts';
import { providerCas } from './pinned-cas.ts';

/** Stands for a provider's key in its URL or headers. */
export const KEY_MARK = '{key}';

/** A provider's key that is not measured, and the measured headers that carry it. */
export interface ProviderKey {
  readonly source: { readonly variable: string } | { readonly file: string };
  readonly headers: Readonly<Record<string, string>>;
}

export type ChainConfig = ReturnType<typeof chainOf>;

/** Headers that carry a credential. With others, a key could choose the server or the chain. */
const KEY_HEADER = /^(authorization|([a-z\d]+-)*[a-z\d]*(key|token|auth))$/i;

const providerTable = z.strictObject({
  /** The endpoint's URL. `{key}` in its path or query stands for the provider's key. */
  url: z.string(),
  /** The name of a variable with that key. The key then stays out of the measurement. */
  key_env: z
    .string()
    .regex(/^[A-Za-z_]\w*$/, 'must be the name of a variable')
    .optional(),
  /** The absolute path of a file with that key, in place of `key_env`. */
  key_file: z.string().startsWith('/', 'must be an absolute path').optional(),
  /** Headers that carry the key, with `{key}` in their values. */
  headers: z.record(z.string(), z.string().regex(/^[ -~]*$/, 'must be printable ASCII')).optional(),
  /**
   * The text of up to 16 certificates in PEM. [Only these](docs/guides/on-chain-policy.md#pin-their-cas) can then vouch
   * for that endpoint. It needs an `https://` URL, and a KMS demands it beyond loopback.
   */
  ca: z.string().optional(),
});
type Provider = string | z.infer<typeof providerTable>;

/** `core.auth_api.chain`: where and how the policy contracts are read (spec/chain.md section 1). */
export const chainTable = z
  .strictObject({
    /**
     * The endpoints. Each is a URL, or a table with the keys below. Paths and queries may hold access keys, so only
     * origins are shown.
     */
    rpc_urls: z
      .array(z.union([z.string(), providerTable], 'must be a URL, or a table with url and ca, key_env or key_file'))
      .min(1)
      .max(16),
    /** The address of DstackKms. */
    kms_contract: hexText(20),
    /** The id of the chain. */
    chain_id: z.int().min(1),
    /**
     * How many endpoints must agree. It must be more than half of them, and beyond loopback fewer than all.
     * @default the majority
     */
    quorum: z.int().optional(),
    /** The block from which `confirmations` count: `finalized`, `safe` or `latest`. */
    block_tag: enumValue(['finalized', 'safe', 'latest']).default('finalized'),
    /** How many blocks the confirmed block is behind that tag. */
    confirmations: z.int().min(0).default(0),
    /** The greatest age of the chain's head. */
    max_block_age: duration.default(300),
    /** The longest time for one request. */
    timeout: duration.default(5),
    /**
     * Which device id the contract gets for an enclave: `pcr4` or `legacy`. `auto` follows the generation of the
     * contract.
     */
    nitro_device_id: enumValue(['auto', 'pcr4', 'legacy']).default('auto'),
  })
  .superRefine(({ rpc_urls: providers, quorum }, context) => {
    const urls = providers.map(urlOf);
    const message = urlError(urls) ?? providers.map(keyError).find((text) => text !== null);
    if (message !== undefined) context.addIssue({ code: 'custom', path: ['rpc_urls'], message });
    for (const [index, provider] of providers.entries()) {
      const problem = caError(provider);
      if (problem !== null) context.addIssue({ code: 'custom', path: ['rpc_urls', index, 'ca'], message: problem });
    }
    if (quorum !== undefined && (quorum < majority(urls) || quorum > urls.length))
      context.addIssue({
        code: 'custom',
        path: ['quorum'],
        message: `must be more than half of the endpoints: from ${majority(urls)} to ${urls.length}`,
      });
  });

export function chainOf(raw: z.infer<typeof chainTable>) {
  const {
    rpc_urls: providers,
    kms_contract: contract,
    max_block_age: maxBlockAgeSeconds,
    timeout,
    nitro_device_id: deviceId,
    ...settings
  } = raw;
  return camelCased({
    ...settings,
    rpcUrls: providers.map(urlOf),
    providerKeys: keysByUrl(providers),
    providerCas: casByUrl(providers),
    kmsContract: `0x${contract}`,
    quorum: raw.quorum ?? majority(providers),
    maxBlockAgeSeconds,
    timeoutMs: Math.round(timeout * 1000),
    nitroDeviceId: deviceId === 'auto' ? undefined : deviceId,
  });
}

function keysByUrl(providers: readonly Provider[]): ReadonlyMap<string, ProviderKey> {
  return new Map(
    providers
      .filter((provider) => typeof provider !== 'string')
      .filter((table) => (table.key_env ?? table.key_file) !== undefined)
      .map(({ url, key_env: variable = '', key_file: file, headers = {} }) => [
        url,
        { source: file === undefined ? { variable } : { file }, headers },
      ]),
  );
}

/** The only CAs that may vouch for an endpoint, in PEM. Those of Node vouch for an endpoint that is missing here. */
function casByUrl(providers: readonly Provider[]): ReadonlyMap<string, readonly string[]> {
  return new Map(
    providers.flatMap((provider) =>
      typeof provider === 'string' || provider.ca === undefined ? [] : [[provider.url, providerCas.parse(provider.ca)]],
    ),
  );
}

/** One line without secrets. */
export function describeChain({ chainId, kmsContract, quorum, rpcUrls }: ChainConfig): string {
  return `chain ${chainId}, contract ${kmsContract}, ${quorum} of ${rpcUrls.map((url) => new URL(url).origin).join(', ')}`;
}

/** True when requests to `url` leave this machine unencrypted. */
export function isOpenToOthers(url: string): boolean {
  const parsed = new URL(url);
  return parsed.protocol === 'http:' && !isLoopbackUrl(parsed);
}

function urlOf(provider: Provider): string {
  return typeof provider === 'string' ? provider : provider.url;
}

function majority(urls: readonly unknown[]): number {
  return Math.floor(urls.length / 2) + 1;
}

function urlError(urls: readonly string[]): string | null {
  const voters = new Set<string>();
  for (const [index, url] of urls.entries()) {
    if (!URL.canParse(url) || !/^https?:$/.test(new URL(url).protocol)) return `entry ${index + 1} is not an https URL`;
    // The first endpoint would get the access keys of the others as its path.
    if (/[,\s]https?:\/\//i.test(url.trim())) return `entry ${index + 1} holds several URLs; give each its own entry`;
    const parsed = new URL(url);
    const voter = isLoopbackUrl(parsed) ? parsed.origin : parsed.hostname.replace(/\.$/, '');
    if (voters.has(voter)) return `${voter} is listed twice; a provider has one vote`;
    voters.add(voter);
  }
  return null;
}

/** Checked outside the union of `rpc_urls`, which would hide the cause. */
function caError(provider: Provider): string | null {
  if (typeof provider === 'string' || provider.ca === undefined) return null;
  if (URL.parse(provider.url)?.protocol === 'http:') return 'needs an https:// address in url';
  return providerCas.safeParse(provider.ca).error?.issues[0]?.message ?? null;
}

/** A key is not measured, so it must have no say in who is asked. */
function keyError(provider: Provider, index: number): string | null {
  if (typeof provider === 'string') return null;
  const { url, key_env: variable, key_file: file, headers = {} } = provider;
  const entry = `entry ${index + 1}`;
  const hasMark = [url, ...Object.values(headers)].some((text) => text.includes(KEY_MARK));
  if (variable === undefined && file === undefined) {
    const isOnlyPinned = provider.ca !== undefined && !hasMark && provider.headers === undefined;
    return isOnlyPinned ? null : `${entry} has neither key_env nor key_file`;
  }
  if (variable !== undefined && file !== undefined) return `${entry} has both key_env and key_file`;
  if (!hasMark) return `${entry} has a key, but no ${KEY_MARK} in its url or headers`;
  if (!Object.keys(headers).every((name) => KEY_HEADER.test(name)))
    return `${entry}: a header must be authorization, or end in key, token or auth`;
  const [one, other] = ['a', 'b'].map((key) => {
    const filled = URL.parse(url.replaceAll(KEY_MARK, key));
    return filled && [filled.origin, filled.username, filled.password, filled.hash].join(' ');
  });
  return one === other && !/%.?\{key\}/.test(url)
    ? null
    : `${entry}: ${KEY_MARK} may stand only in the path, the query or a header`;
}
