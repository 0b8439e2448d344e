import { Peer } from '../../../src/kms/replicas/peer.ts';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';

/** A peer with which no epochs are exchanged, and which answers every call with this JSON. */
export function peerWithMeta(meta: () => unknown): Peer {
  const call = async () => new JsonFields(meta(), 'GetMeta', (text) => new Error(text));
  return new Peer({ url: 'peer', call, exchange: call, hangUp() {} }, null as never);
}
