import type { DescService } from '@bufbuild/protobuf';
import { Health } from '../../../gen/grpc/health/v1/health_pb.js';
import type { AccessTable } from '../access.js';
import { procedureName } from '../method.js';
import type { StreamBinding } from '../server-stream.js';
import { ConnectFallback, type ExtraRoutes, type FallbackOptions } from './fallback.js';
import { healthRoutes } from './health.js';
import { reflectionRoutes } from './reflection.js';
import { servedService } from './served-service.js';

export interface LibraryOptions extends FallbackOptions {
  readonly streams: readonly StreamBinding[];
  readonly access: AccessTable;
  /** Status reported by gRPC health. */
  readonly serving: () => boolean | Promise<boolean>;
}

/** The methods of a listener over the Connect library, with gRPC health and reflection. */
export function createFallback(options: LibraryOptions): ConnectFallback {
  const { streams, serving } = options;
  const services = [...servedServices(options), Health];
  const extra = [healthRoutes(services, serving), reflectionRoutes(services), ...streams.map(streamRoute)];
  return new ConnectFallback(options, extra);
}

function streamRoute({ method, handler }: StreamBinding): ExtraRoutes {
  return (router, _, runStream) => {
    router.rpc(method, (request, context) => runStream(context, (stream) => handler(request, stream)));
  };
}

/** The services of a listener with those methods that anybody may call there. */
function servedServices({ methods: unary, streams, access }: LibraryOptions): readonly DescService[] {
  const methods = [...unary, ...streams].map(({ method }) => method);
  const served = new Set(methods.filter((method) => access.get(procedureName(method))?.kind !== 'closed'));
  return [...new Set([...served].map(({ parent }) => parent))].map((service) => servedService(service, served));
}
