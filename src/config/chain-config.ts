import { z } from 'zod';
import { duration } from './duration.js';
import { enumValue, hexText } from './values.js';

/** Where and how the policy contracts are read (spec/chain.md section 1). */
export interface ChainConfig {
  /** Paths and queries may hold access keys: show only origins. */
  readonly rpcUrls: readonly string[];
  readonly kmsContract: `0x${string}`;
  readonly chainId: number;
  readonly quorum: number;
  readonly blockTag: 'finalized' | 'safe' | 'latest';
  readonly confirmations: number;
  readonly maxBlockAgeSeconds: number;
  readonly timeoutMs: number;
  /** Missing to follow the generation of the contract. */
  readonly nitroDeviceId?: 'pcr4' | 'legacy' | undefined;
}

/** `core.auth_api.chain` of the KMS. */
export const chainTable = z
  .strictObject({
    rpc_urls: z.array(z.string()).min(1).max(16),
    kms_contract: hexText(20),
    chain_id: z.int().min(1),
    quorum: z.int().optional(),
    block_tag: enumValue(['finalized', 'safe', 'latest']).default('finalized'),
    confirmations: z.int().min(0).default(0),
    max_block_age: duration.default(300),
    timeout: duration.default(5),
    nitro_device_id: enumValue(['auto', 'pcr4', 'legacy']).default('auto'),
    insecure_allow_http: z.boolean().default(false),
  })
  .superRefine(({ rpc_urls: urls, quorum, insecure_allow_http: allowsHttp }, context) => {
    const message = urlMistake(urls, allowsHttp);
    if (message !== null) context.addIssue({ code: 'custom', path: ['rpc_urls'], message });
    if (quorum !== undefined && (quorum < majority(urls) || quorum > urls.length))
      context.addIssue({
        code: 'custom',
        path: ['quorum'],
        message: `must be more than half of the endpoints: from ${majority(urls)} to ${urls.length}`,
      });
  });

export function chainOf(raw: z.infer<typeof chainTable>): ChainConfig {
  return {
    rpcUrls: raw.rpc_urls,
    kmsContract: `0x${raw.kms_contract}`,
    chainId: raw.chain_id,
    quorum: raw.quorum ?? majority(raw.rpc_urls),
    blockTag: raw.block_tag,
    confirmations: raw.confirmations,
    maxBlockAgeSeconds: raw.max_block_age,
    timeoutMs: Math.round(raw.timeout * 1000),
    nitroDeviceId: raw.nitro_device_id === 'auto' ? undefined : raw.nitro_device_id,
  };
}

/** One line without secrets. */
export function describeChain({ chainId, kmsContract, quorum, rpcUrls }: ChainConfig): string {
  return `chain ${chainId}, contract ${kmsContract}, ${quorum} of ${rpcUrls.map((url) => new URL(url).origin).join(', ')}`;
}

/** True when requests to `url` leave this machine unencrypted. */
export function isOpenToOthers(url: string): boolean {
  const { protocol, hostname } = new URL(url);
  return protocol === 'http:' && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}

function majority(urls: readonly string[]): number {
  return Math.floor(urls.length / 2) + 1;
}

function urlMistake(urls: readonly string[], allowsHttp: boolean): string | null {
  const origins = new Set<string>();
  for (const [index, url] of urls.entries()) {
    if (!URL.canParse(url) || !/^https?:$/.test(new URL(url).protocol)) return `entry ${index + 1} is not an https URL`;
    // The first endpoint would get the access keys of the others as its path.
    if (/[,\s]https?:\/\//i.test(url.trim())) return `entry ${index + 1} holds several URLs; give each its own entry`;
    const { origin } = new URL(url);
    if (isOpenToOthers(url) && !allowsHttp)
      return `${origin} is plain http, so anybody on the path can forge its answers; use https or set insecure_allow_http`;
    if (origins.has(origin)) return `${origin} is listed twice; a provider has one vote`;
    origins.add(origin);
  }
  return null;
}
