import type { DescMessage, DescMethodUnary, DescService, MessageShape } from '@bufbuild/protobuf';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { ServiceError } from '../lib/errors/service-error.ts';
import { type Access, type AccessTable, ANONYMOUS } from './access.ts';
import {
  bindMethod,
  type CallContext,
  type MethodBinding,
  type MethodOptions,
  procedureName,
  type UnaryHandler,
} from './method.ts';
import type { PlainRoute } from './rest/plain-route.ts';
import type { StreamBinding } from './server-stream.ts';

export interface RpcOptions<O extends DescMessage> extends MethodOptions<O> {
  /** Counted in the metrics as an attestation request: it gives away a key or a certificate. */
  readonly releases?: boolean;
}

/** Row of one RPC: who may call it, its limits, and the handler that maps its messages to a call of the domain. */
export interface Rpc<I extends DescMessage, O extends DescMessage> {
  readonly access: Access;
  readonly handler: UnaryHandler<I, O>;
  readonly options: RpcOptions<O>;
}

/** Row of a method that is in the proto but not served. It is answered like a method that does not exist. */
export const notServed = 'not served';

/** A row for every method of a service: leaving one out does not compile. */
export type Rpcs<S extends DescService> = {
  readonly [M in keyof S['method']]:
    | (S['method'][M] extends DescMethodUnary<infer I, infer O> ? Rpc<I, O> : never)
    | typeof notServed;
};

/** Handler that is given the caller's verified evidence. */
export type AttestedHandler<I extends DescMessage, O extends DescMessage> = (
  request: MessageShape<I>,
  verified: VerifiedAttestation,
  call: CallContext,
) => ReturnType<UnaryHandler<I, O>>;

/** Anybody who reaches the listener may call it. */
export function anonymous<I extends DescMessage, O extends DescMessage>(
  handler: UnaryHandler<I, O>,
  options: RpcOptions<O> = {},
): Rpc<I, O> {
  return { access: ANONYMOUS, handler, options };
}

/** Only callers with verified evidence may call it; others are refused with the text `refusal`. */
export function attested<I extends DescMessage, O extends DescMessage>(
  refusal: string,
  handler: AttestedHandler<I, O>,
  options: RpcOptions<O> = {},
): Rpc<I, O> {
  const withEvidence: UnaryHandler<I, O> = (request, call) => {
    const { evidence } = call.caller;
    if (evidence.status !== 'verified') throw new ServiceError('UNAUTHORIZED', refusal);
    return handler(request, evidence.verified, call);
  };
  return { access: { kind: 'attested', refusal }, handler: withEvidence, options };
}

/** One service as a listener serves it: the part of `HandlerOptions` that comes from its rows. */
export interface Served {
  readonly bindings: readonly MethodBinding[];
  readonly streams?: readonly StreamBinding[];
  readonly plain: readonly PlainRoute[];
  readonly access: AccessTable;
  /** Procedures whose rows set `releases`. */
  readonly releasing: ReadonlySet<string>;
}

/** @param openUrls documented URLs of the listener; anybody who reaches it may use them */
export function rpcs<S extends DescService>(service: S, rows: Rpcs<S>, openUrls: readonly PlainRoute[] = []): Served {
  const bindings: MethodBinding[] = [];
  const access = new Map(openUrls.map(({ procedure }): [string, Access] => [procedure, ANONYMOUS]));
  const releasing = new Set<string>();
  // The type of `rows` guarantees that each row fits the method it is named for.
  for (const [name, row] of Object.entries(rows) as [string, Rpc<DescMessage, DescMessage> | typeof notServed][]) {
    if (row === notServed) continue;
    const method = service.method[name] as DescMethodUnary;
    const procedure = procedureName(method);
    bindings.push(bindMethod(method, row.handler, row.options));
    access.set(procedure, row.access);
    if (row.options.releases === true) releasing.add(procedure);
  }
  return { bindings, plain: openUrls, access, releasing };
}

/** Server streams that anybody who reaches the listener may open. */
export function anonymousStreams(...streams: readonly StreamBinding[]): Served {
  const access = new Map(streams.map(({ method }): [string, Access] => [procedureName(method), ANONYMOUS]));
  return { bindings: [], streams, plain: [], access, releasing: new Set() };
}

/** Several services on one listener. */
export function together(...services: readonly Served[]): Served {
  return {
    bindings: services.flatMap(({ bindings }) => bindings),
    streams: services.flatMap(({ streams = [] }) => streams),
    plain: services.flatMap(({ plain }) => plain),
    access: new Map(services.flatMap(({ access }) => [...access])),
    releasing: new Set(services.flatMap(({ releasing }) => [...releasing])),
  };
}

/**
 * The same with calls of `methods` only. Calls of others are refused before anything is read of them.
 * @param refusal text for the method of that name
 */
export function only(
  methods: ReadonlySet<string>,
  { bindings, streams = [], plain, access, releasing }: Served,
  refusal: (method: string) => string,
): Served {
  const closed = [...bindings, ...streams]
    .filter(({ method }) => !methods.has(method.name))
    .map(({ method }): [string, Access] => [procedureName(method), { kind: 'closed', refusal: refusal(method.name) }]);
  return {
    bindings,
    streams,
    // Without its plain URL, a method is found on its prpc path, and refused there.
    plain: plain.filter(({ procedure }) => methods.has(procedure.replace('plain/', ''))),
    access: new Map([...access, ...closed]),
    releasing,
  };
}

/** Documented URLs without a service; anybody who reaches the listener may use them. */
export function urls(...routes: readonly PlainRoute[]): Served {
  const access = new Map(routes.map(({ procedure }): [string, Access] => [procedure, ANONYMOUS]));
  return { bindings: [], plain: routes, access, releasing: new Set() };
}
