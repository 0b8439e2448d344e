import { DstackKms } from 'dstack-node/client';
import { hex, same } from './check.mjs';
import { optionsOf } from './kms.mjs';

export async function probe(given) {
  const kms = new DstackKms({ ...(await optionsOf(given)), bindSession: true });
  same('the key', hex(await kms.getKey(given.keyName)), given.expectedKey);
}
