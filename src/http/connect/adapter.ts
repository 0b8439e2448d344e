import { AsyncLocalStorage } from 'node:async_hooks';
import { createRegistry, type DescMethod, type DescService, type Message } from '@bufbuild/protobuf';
import type { ConnectRouter, HandlerContext, ServiceImpl } from '@connectrpc/connect';
import { connectNodeAdapter } from '@connectrpc/connect-node';
import type { Compression } from '@connectrpc/connect/protocol';
import { Health } from '../../../gen/grpc/health/v1/health_pb.ts';
import { ServerReflection } from '../../../gen/grpc/reflection/v1/reflection_pb.ts';
import { ServerReflection as ServerReflectionAlpha } from '../../../gen/grpc/reflection/v1alpha/reflection_pb.ts';
import type { AccessTable } from '../access.ts';
import type { Exchange } from '../exchange.ts';
import { type MethodBinding, procedureName } from '../method.ts';
import type { Responder } from '../respond.ts';
import type { StreamBinding } from '../server-stream.ts';
import { UnreadData } from '../unread-data.ts';
import { type CallLimits, ConnectCall } from './connect-call.ts';
import { healthService } from './health.ts';
import { reflectionServices } from './reflection.ts';
import { AdapterRequest, type MethodRules } from './request.ts';
import { AdapterResponse, COMPRESSIONS } from './response.ts';
import { servedServices } from './served-services.ts';

export interface ConnectOptions extends CallLimits {
  readonly responder: Responder;
  readonly bindings: readonly MethodBinding[];
  readonly streams: readonly StreamBinding[];
  readonly access: AccessTable;
  /** Status reported by gRPC health. */
  readonly serving: () => boolean | Promise<boolean>;
}

type Implementation = (message: Message, context: HandlerContext) => unknown;
type NodeHandler = ReturnType<typeof connectNodeAdapter>;

/** Bytes. A request of health or reflection holds only a name. */
const OWN_MAX_BODY = 16 * 1024;

/** The library passes no context to a decoder or a decompressor, so `contextValues` would not reach those. */
const requests = new AsyncLocalStorage<AdapterRequest>();

function current(): AdapterRequest {
  const request = requests.getStore();
  if (request === undefined) throw new TypeError('the Connect library ran outside a request');
  return request;
}

const currentCall = (): ConnectCall => current().rpc;
const textDecoder = { decode: (bytes: Uint8Array): string => current().jsonText(bytes) };
const counted = (compression: Compression): Compression => ({
  ...compression,
  decompress: (bytes) => current().decompress(compression, bytes),
});

/** Serves the methods of a listener, with gRPC health and reflection, through the Connect library's adapter. */
export function connectAdapter(options: ConnectOptions): (exchange: Exchange) => void {
  const { responder, bindings, bodies } = options;
  const rules = new Map<string, MethodRules>();
  const adapter = connectNodeAdapter({
    routes(router) {
      addServices(router, options);
      for (const { requestPath, method } of router.handlers) rules.set(requestPath, { method, maxBody: bodies.size });
    },
    acceptCompression: COMPRESSIONS.map(counted),
    // No response is compressed. Its size could reveal a secret in it, and Brotli takes seconds for a large one.
    compressMinBytes: Number.MAX_SAFE_INTEGER,
    readMaxBytes: OWN_MAX_BODY,
    // Each unknown field of two bytes would become an object.
    binaryOptions: { readUnknownFields: false },
  });
  for (const { method, options: own } of bindings) {
    const maxBody = own.maxBody ?? bodies.size;
    rules.set(`/${procedureName(method)}`, { method, maxBody, unread: new UnreadData(method, own) });
  }

  return (exchange) => {
    const refuse = (): void => responder.send(exchange, 400, 'text/plain; charset=utf-8', 'Bad Request');
    const found = rules.get(exchange.target.path);
    if (found === undefined) return refuse();
    const rpc = new ConnectCall(found.method, exchange, options);
    const request = new AdapterRequest(rpc, found, options);
    request.whenAdmitted(() => {
      const pair = [request, new AdapterResponse(rpc, responder)] as unknown as Parameters<NodeHandler>;
      try {
        requests.run(request, adapter, ...pair);
      } catch {
        // The adapter throws for a header that HTTP/2 allows and `Headers` does not.
        rpc.end(false);
        refuse();
      }
    });
  };
}

function addServices(router: ConnectRouter, { bindings, streams, access, serving, bodies }: ConnectOptions): void {
  const optionsFor = ({ file }: DescService) => ({ jsonOptions: { registry: createRegistry(file), textDecoder } });
  const shown = [...servedServices([...bindings, ...streams], access), Health];
  const reflection = reflectionServices(shown, currentCall);
  router.service(Health, healthService(shown, serving, currentCall), optionsFor(Health));
  router.service(ServerReflection, reflection.v1, optionsFor(ServerReflection));
  router.service(ServerReflectionAlpha, reflection.v1alpha, optionsFor(ServerReflectionAlpha));

  const services = new Map<DescService, Record<string, Implementation>>();
  const implement = ({ parent, localName }: DescMethod, run: Implementation): void =>
    void services.set(parent, { ...services.get(parent), [localName]: run });
  for (const { method, handler } of bindings)
    implement(method, (message, context) =>
      currentCall().unary(context, (call) => handler(current().checked(message), call)),
    );
  for (const { method, handler } of streams)
    implement(method, (message, context) => currentCall().stream(context, (stream) => handler(message, stream)));
  // Each method's own limit has been applied before the library reads.
  const readMaxBytes = Math.max(1, bodies.size, ...bindings.map(({ options }) => options.maxBody ?? 0));
  for (const [service, methods] of services)
    router.service(service, methods as ServiceImpl<DescService>, { ...optionsFor(service), readMaxBytes });
}
