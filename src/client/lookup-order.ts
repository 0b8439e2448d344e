// KMSs are asked one after another, so a name without an answer would delay all that come after it.
import { setTimeout as sleep } from 'node:timers/promises';
import { addressesOf } from '../http/client/open-connection.ts';
import { defaultRoute } from '../http/client/route.ts';
import { destinationOf, type OpenTransport } from '../http/client/transport.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';

/** Milliseconds for which a KMS keeps its turn while its name is looked up. */
const TURN_MS = 1_000;

/** Looks up the name in a URL. Resolves with the error if that fails, and otherwise with null. */
export type KmsLookup = (url: string, signal: AbortSignal) => Promise<KmsClientError | null>;

export interface KmsTurn<Kms> {
  readonly kms: Kms;
  /** Set if its name has no address, so that a call would only wait for the same failure. */
  readonly unresolved: KmsClientError | null;
}

/** null where a proxy may look the names up. */
export function kmsLookup(openTransport: OpenTransport | undefined = defaultRoute()): KmsLookup | null {
  if (openTransport !== undefined) return null;
  return async (url, signal) => {
    // The call itself explains a malformed URL.
    if (!URL.canParse(url)) return null;
    const { host, port } = destinationOf(new URL(url));
    try {
      await addressesOf(host, signal);
      return null;
    } catch (cause) {
      return new KmsClientError('KMS_UNREACHABLE', `cannot connect to ${host}:${port}`, { cause });
    }
  };
}

/** Each KMS once, in the given order, except that one whose lookup is slow lets those go first whose lookups end. */
export async function* inLookupOrder<Kms extends { readonly url: string }>(
  all: readonly Kms[],
  lookUp: KmsLookup | null,
): AsyncGenerator<KmsTurn<Kms>> {
  if (lookUp === null || all.length < 2) {
    for (const kms of all) yield { kms, unresolved: null };
    return;
  }
  const done = new AbortController();
  const { signal } = done;
  const turns = new Map<Kms, Promise<KmsTurn<Kms>>>();
  const turnOf = (kms: Kms): Promise<KmsTurn<Kms>> => {
    const turn = turns.get(kms) ?? lookUp(kms.url, signal).then((unresolved) => ({ kms, unresolved }));
    turns.set(kms, turn);
    return turn;
  };
  const waiting = new Set(all);
  let hasWaited = false;
  try {
    for (let [first] = waiting; first !== undefined; [first] = waiting) {
      const inTime: KmsTurn<Kms> | null = hasWaited
        ? null
        : await Promise.race([turnOf(first), sleep(TURN_MS, null, { signal })]);
      hasWaited = inTime === null;
      const turn = inTime ?? (await Promise.race([...waiting].map(turnOf)));
      waiting.delete(turn.kms);
      yield turn;
    }
  } finally {
    done.abort();
  }
}
