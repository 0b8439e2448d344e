import { createRegistry, type DescMethod, type DescService } from '@bufbuild/protobuf';
import {
  type ConnectRouter,
  type ConnectRouterOptions,
  createConnectRouter,
  type Interceptor,
} from '@connectrpc/connect';
import { Health } from '../../../gen/grpc/health/v1/health_pb.ts';
import { ServerReflection } from '../../../gen/grpc/reflection/v1/reflection_pb.ts';
import { ServerReflection as ServerReflectionAlpha } from '../../../gen/grpc/reflection/v1alpha/reflection_pb.ts';
import { perObject } from '../../lib/async/per-object.ts';
import type { AccessTable } from '../access.ts';
import type { Exchange } from '../exchange.ts';
import type { MethodBinding, StreamBinding } from '../method.ts';
import type { Responder } from '../respond.ts';
import { UnreadData } from '../unread-data.ts';
import {
  type CallLimits,
  ConnectCall,
  largeResponses,
  reflectionCalls,
  requestGate,
  serverStreams,
  unaryCalls,
} from './connect-call.ts';
import { healthService, watchErrors } from './health.ts';
import { reflectionServices } from './reflection.ts';
import { COMPRESSIONS, universalRequest } from './request.ts';
import { sendResponse } from './response.ts';
import { servedServices } from './served-services.ts';

export interface ConnectOptions extends CallLimits {
  readonly responder: Responder;
  readonly bindings: readonly MethodBinding[];
  readonly streams: readonly StreamBinding[];
  readonly access: AccessTable;
  /** Status reported by gRPC health. */
  readonly serving: () => boolean | Promise<boolean>;
}

/** Bytes. A request of health or reflection holds only a name. */
const OWN_MAX_BODY = 16 * 1024;

const jsonOptionsOf = perObject(({ file }: DescService) => ({ registry: createRegistry(file) }));

/** Serves the methods of a listener, with gRPC health and reflection, through a router of the Connect library. */
export function connectAdapter(options: ConnectOptions): (exchange: Exchange) => Promise<void> {
  const { responder, bindings, streams, bodies } = options;
  const sizes = new Map<DescMethod, number>([
    ...bindings.map(({ method, rules }) => [method, rules.maxBody || bodies.size] as const),
    ...streams.map(({ method }) => [method, bodies.size] as const),
  ]);
  const maxBodyOf = (method: DescMethod): number => sizes.get(method) ?? Math.min(OWN_MAX_BODY, bodies.size);
  const unread = new Map<DescMethod, UnreadData>(
    bindings.map(({ method, rules }) => [method, new UnreadData(method, rules)]),
  );
  const handlers = new Map(routerOf(options, maxBodyOf).handlers.map((handler) => [handler.requestPath, handler]));

  return async (exchange) => {
    const refuse = (): void => responder.send(exchange, 400, 'text/plain; charset=utf-8', 'Bad Request');
    const handler = handlers.get(exchange.target.path);
    if (handler === undefined) return refuse();
    const { method } = handler;
    const rpc = new ConnectCall(method, unread.get(method), exchange, options);
    try {
      await sendResponse(rpc, await handler(universalRequest(rpc, maxBodyOf(method), options)), responder);
    } catch {
      // The host is invalid, or `Headers` refuses a header that HTTP/2 allows.
      rpc.end(false);
      if (exchange.response.headersSent) exchange.response.destroy();
      else refuse();
    }
  };
}

function routerOf(
  { bindings, streams, access, serving, pipeline }: ConnectOptions,
  maxBodyOf: (method: DescMethod) => number,
): ConnectRouter {
  const router = createConnectRouter({
    requestGate,
    acceptCompression: [...COMPRESSIONS],
    // No response is compressed. Its size could reveal a secret in it, and Brotli takes seconds for a large one.
    compressMinBytes: Number.MAX_SAFE_INTEGER,
    // Each unknown field of two bytes would become an object.
    binaryOptions: { readUnknownFields: false },
  });
  const unary = [unaryCalls, ...pipeline.interceptors, largeResponses];
  const optionsOf = (method: DescMethod, interceptors: Interceptor[]): Partial<ConnectRouterOptions> => ({
    interceptors,
    jsonOptions: jsonOptionsOf(method.parent),
    readMaxBytes: Math.max(1, maxBodyOf(method)),
  });

  const shown = [...servedServices([...bindings, ...streams], access), Health];
  const [health, reflection] = [healthService(shown, serving), reflectionServices(shown)];
  const { check, list, watch } = Health.method;
  router.rpc(check, health.check, optionsOf(check, unary));
  router.rpc(list, health.list, optionsOf(list, unary));
  router.rpc(watch, health.watch, optionsOf(watch, [watchErrors, serverStreams]));
  router.service(
    ServerReflection,
    reflection.v1,
    optionsOf(ServerReflection.method.serverReflectionInfo, [reflectionCalls]),
  );
  router.service(
    ServerReflectionAlpha,
    reflection.v1alpha,
    optionsOf(ServerReflectionAlpha.method.serverReflectionInfo, [reflectionCalls]),
  );

  for (const { method, handler } of bindings) router.rpc(method, handler, optionsOf(method, unary));
  for (const { method, handler } of streams) router.rpc(method, handler, optionsOf(method, [serverStreams]));
  return router;
}
