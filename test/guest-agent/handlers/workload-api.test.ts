import { Readable } from 'node:stream';
import { expect, it, onTestFinished } from 'vitest';
import { workloadApiService } from '../../../src/guest-agent/handlers/workload-api.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { handlerOf, post, raw } from '../../support/http/fixture.ts';

it('no token is valid when the wait for the bundle ends without one', async () => {
  const nothing = () => Readable.from([]);
  const service = workloadApiService({
    bundles: nothing,
    credentials: nothing,
    assertRenewed: () => undefined,
    renewalFailure: () => null,
    now: () => 0,
    getToken: () => expect.unreachable(),
  });
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf({ ...service, prpc: [] }) });
  onTestFinished(() => listener.stop(0));
  const headers = ['Content-Type: application/json', 'workload.spiffe.io: true'];
  const { body } = await raw(
    listener,
    ...post('/SpiffeWorkloadAPI/ValidateJWTSVID', '{"audience":"db","svid":"a.b.c"}', ...headers),
  );
  expect(JSON.parse(body)).toMatchObject({
    code: 'unavailable',
    message: 'the KMS has not sent the keys of tokens yet',
  });
});
