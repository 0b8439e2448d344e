// The service itself. It needs only `peerOf` of `mutualTls`, so a unit test can run it without an agent.
import { createHmac } from 'node:crypto';
import { createContextKey, createContextValues } from '@connectrpc/connect';
import { connectNodeAdapter } from '@connectrpc/connect-node';
import type { MutualTls } from '@dstack/sdk';
import { Stamper } from './stamp-pb.ts';

// gRPC's usual limit. Connect's own is 4 GiB.
export const readMaxBytes = 4 * 1024 * 1024;

const CALLER = createContextKey('');

export function stamper(
  tls: Pick<MutualTls, 'peerOf'>,
  key: Uint8Array,
  say: (line: string) => void,
): ReturnType<typeof connectNodeAdapter> {
  return connectNodeAdapter({
    readMaxBytes,
    contextValues: (request) => createContextValues().set(CALLER, tls.peerOf(request.socket).spiffe_id),
    routes: (router) =>
      router.service(Stamper, {
        stamp({ text }, { values }) {
          say(`stamped for ${values.get(CALLER)}`);
          return { stamp: createHmac('sha256', key).update(text).digest() };
        },
      }),
  });
}
