import { once } from 'node:events';
import type { DescService } from '@bufbuild/protobuf';
import { Code, ConnectError } from '@connectrpc/connect';
import { Health, HealthCheckResponse_ServingStatus as Status } from '../../../gen/grpc/health/v1/health_pb.js';
import type { StreamContext } from '../server-stream.js';
import type { ExtraRoutes } from './fallback.js';
import { HealthWatch } from './health-watch.js';

/**
 * gRPC health (https://github.com/grpc/grpc/blob/master/doc/health-checking.md): the process as a whole under the empty
 * name, and each of its services; all of them are up, or none.
 */
export function healthRoutes(services: readonly DescService[], serving: () => boolean | Promise<boolean>): ExtraRoutes {
  const names = ['', ...services.map((service) => service.typeName)];
  const answer = async (): Promise<{ readonly status: Status }> => ({
    status: (await serving()) ? Status.SERVING : Status.NOT_SERVING,
  });
  const health = new HealthWatch(serving);
  async function* watch(
    service: string,
    { signal, dismiss }: StreamContext,
  ): AsyncIterable<{ readonly status: Status }> {
    if (names.includes(service)) {
      for await (const up of health.states(signal)) {
        if (!up && !signal.aborted) dismiss();
        yield { status: up ? Status.SERVING : Status.NOT_SERVING };
      }
      return;
    }
    yield { status: Status.SERVICE_UNKNOWN };
    if (!signal.aborted) await once(signal, 'abort');
  }
  return (router, run, runStream) => {
    router.rpc(Health.method.check, ({ service }, context) => {
      if (!names.includes(service)) throw new ConnectError('unknown service', Code.NotFound);
      return run(context, answer);
    });
    router.rpc(Health.method.list, (_, context) =>
      run(context, async () => {
        const all = await answer();
        return { statuses: Object.fromEntries(names.map((name) => [name, all])) };
      }),
    );
    router.rpc(Health.method.watch, async function* ({ service }, context) {
      try {
        yield* runStream(context, (stream) => watch(service, stream));
      } catch (error) {
        // Clients stop using a server whose Watch fails with any other code (gRFC A17), and anybody can open streams.
        if (ConnectError.from(error).code !== Code.ResourceExhausted) throw error;
        throw new ConnectError('too many open streams: use Check', Code.Unimplemented);
      }
    });
  };
}
