// A chain's providers beyond loopback must meet these rules, so that no single party decides (spec/chain.md section 3.1).
import { isLoopbackUrl } from '../../lib/encoding/loopback.ts';
import { type ChainConfig, isOpenToOthers } from './chain-config.ts';
import { type OwnerOf, sharedCa } from './shared-ca.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

/** The settings of `core.auth_api` that waive a rule each. */
export interface ChainWaivers {
  readonly insecure_allow_http: boolean;
  readonly insecure_allow_public_cas: boolean;
  readonly insecure_allow_few_providers: boolean;
}

/** Each problem names its remedy. None quotes more of a URL than its origin. */
export function providerProblems(chain: ChainConfig, waivers: ChainWaivers): readonly string[] {
  const remote = chain.rpcUrls.filter((url) => !isLoopbackUrl(new URL(url)));
  if (remote.length === 0) return [];
  return [
    waivers.insecure_allow_http ? null : httpProblem(remote),
    waivers.insecure_allow_public_cas ? null : caProblem(chain, remote),
    waivers.insecure_allow_few_providers ? null : countProblem(chain),
  ].filter((problem) => problem !== null);
}

function httpProblem(remote: readonly string[]): string | null {
  const plain = remote.filter(isOpenToOthers);
  if (plain.length === 0) return null;
  return `anybody on the path can forge the answers of ${originsOf(plain)}. Use https, or set core.auth_api.insecure_allow_http`;
}

const CA_WAIVER = 'or set core.auth_api.insecure_allow_public_cas';

function caProblem(chain: ChainConfig, remote: readonly string[]): string | null {
  const unpinned = remote.filter((url) => !isOpenToOthers(url) && !chain.providerCas.has(url));
  if (unpinned.length > 0)
    return diagnosed(
      `any public CA can vouch for ${originsOf(unpinned)}. Give each entry a ca, ${CA_WAIVER}`,
      'CHAIN_CA_NOT_PINNED',
    );
  return sharedCaProblem(chain);
}

export function sharedCaProblem(chain: ChainConfig, ownerOf?: OwnerOf): string | null {
  // A quorum of one has one CA whatever it pins. That is the weak choice of `countProblem`.
  const sharing = chain.quorum === 1 ? null : sharedCa(chain, ownerOf);
  if (sharing === null) return null;
  return `one CA can vouch for ${sharing.join(', ')}, which are a quorum. Choose providers whose CAs belong to different organisations, ${CA_WAIVER}`;
}

/** A quorum is a majority, so one that leaves a provider spare has at least two. */
function countProblem({ quorum, rpcUrls: { length } }: ChainConfig): string | null {
  if (quorum < length) return null;
  const danger =
    quorum === 1
      ? 'one provider alone would decide who gets keys'
      : `a quorum of ${quorum} of ${length} leaves no provider spare, so one changed CA would stop all keys and the handover of the root`;
  return `${danger}. List at least three providers, with a quorum below their number, or set core.auth_api.insecure_allow_few_providers`;
}

function originsOf(urls: readonly string[]): string {
  return urls.map((url) => new URL(url).origin).join(', ');
}
