import { fetchThrough } from '../../sdk/typescript/src/mutual-tls-fetch.ts';
import { checkRuntime, refusal } from '../../sdk/typescript/src/peer-check.ts';
import type { Expected, Input, UrlOptions } from '../attestation/index.ts';
import { usage } from '../attestation/library/arguments.ts';
import { urlVerifier } from '../attestation/library/url-request.ts';
import { agentOver } from '../http/client/checked-agent.ts';
import type { VerifiedKeys } from './verified-keys.ts';

export type VerifiedFetchOptions = Omit<UrlOptions, 'at' | 'fetch'>;

/**
 * A `fetch` for one site, which sends a request only to a TLS key that `verifyUrl` has accepted. It verifies before the
 * first request, when the key changes, and when the verdict ends. A refusal is the `cause` of its `TypeError`.
 * @param url as for `verifyUrl`, with https. Requests and redirects must stay within its origin
 * @param expect the owner's `expect.json`, or expected values
 * @throws VerifyInputError USAGE, INPUT_UNREADABLE
 */
export function createVerifiedFetch(
  url: string | URL,
  expect: Expected | Input,
  options: VerifiedFetchOptions = {},
): typeof globalThis.fetch {
  checkRuntime('createVerifiedFetch');
  const verify = urlVerifier(url, expect, options, { connection: true });
  const site = URL.parse(url);
  if (site?.protocol !== 'https:') throw usage('the URL must begin with https://, since only TLS has a key to verify');
  if ('fetch' in options) throw usage("the option fetch would hide the server's key: for collateral, pass sources");
  if ('at' in options) throw usage('at is not an option here: each verification takes the present time');
  if (options.accept?.includes('forwarded'))
    throw usage('forwarded cannot be accepted here: requests go only to a key that the machine attests');

  // Imported late for the same reason as in `verifyUrl`.
  const keys = import('./verified-keys.ts').then((module) => new module.VerifiedKeys(site, verify));
  let pool = newPool(keys);
  return fetchThrough(({ origin }) => {
    if (origin !== site.origin) throw refusal(`this fetch calls only ${site.origin}, and not ${origin}`);
    // The earlier pool finishes its requests, and its connections then close as idle ones.
    if (Date.now() >= pool.endsAt) pool = newPool(keys);
    return pool.agent;
  });
}

interface Pool {
  readonly agent: ReturnType<typeof agentOver>;
  /** When the first verdict on one of its connections ends, in unix milliseconds. */
  endsAt: number;
}

function newPool(keys: Promise<VerifiedKeys>): Pool {
  const pool: Pool = {
    endsAt: Infinity,
    agent: agentOver(async () => {
      const { socket, endsAt } = await (await keys).connect();
      pool.endsAt = Math.min(pool.endsAt, endsAt);
      return socket;
    }),
  };
  return pool;
}
