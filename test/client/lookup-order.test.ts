import { expect, it } from 'vitest';
import { inLookupOrder, type KmsLookup, kmsLookup } from '../../src/client/lookup-order.ts';
import { KmsClientError } from '../../src/lib/errors/kms-client-error.ts';

/** Names that begin with "dead" get no answer, and those with "gone" do not exist. */
function lookups() {
  const [asked, signals] = [[] as string[], [] as AbortSignal[]];
  const lookUp: KmsLookup = (url, signal) => {
    asked.push(url);
    signals.push(signal);
    if (url.startsWith('dead')) return new Promise(() => undefined);
    return Promise.resolve(url.startsWith('gone') ? new KmsClientError('KMS_UNREACHABLE', url) : null);
  };
  const turns = async (urls: string[], count: number) => {
    const taken: string[] = [];
    const all = urls.map((url) => ({ url }));
    for await (const { kms, unresolved } of inLookupOrder(all, lookUp))
      if (taken.push(unresolved === null ? kms.url : `not ${kms.url}`) === count) break;
    return taken;
  };
  return { asked, signals, turns };
}

it('keeps the order, and looks up only the names that have their turn', async () => {
  const { asked, turns } = lookups();
  expect(await turns(['gone', 'a', 'b', 'c'], 3)).toEqual(['not gone', 'a', 'b']);
  expect(asked).toEqual(['gone', 'a', 'b']);
});

it('lets the others pass any number of names without an answer, and then stops waiting for those', async () => {
  const { signals, turns } = lookups();
  const dead = Array.from({ length: 100 }, (_, at) => `dead ${at}`);
  expect(await turns([...dead, 'a', 'dead', 'b'], 2)).toEqual(['a', 'b']);
  expect(signals.every(({ aborted }) => aborted)).toBe(true);
});

it('looks up nothing where a proxy does that', () => {
  expect(kmsLookup(async () => null)).toBeNull();
});
