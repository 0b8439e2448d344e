// What a listener serves: implementations of proto services under their rules, and plain URLs.
import type { DescMethod, DescService } from '@bufbuild/protobuf';
import type { ServiceImpl } from '@connectrpc/connect';
import type { MethodRules } from '../../gen/dstack/options/v1/options_pb.ts';
import { type Access, accessOf, type AccessTable, ANONYMOUS } from './access.ts';
import { type MethodBinding, procedureName, rulesOf, type StreamBinding } from './method.ts';
import type { PlainRoute } from './rest/plain-route.ts';

/** The part of `HandlerOptions` that comes from services. */
export interface Served {
  readonly bindings: readonly MethodBinding[];
  readonly streams?: readonly StreamBinding[];
  readonly plain: readonly PlainRoute[];
  readonly access: AccessTable;
  /** Procedures whose rules set `releases`. */
  readonly releasing: ReadonlySet<string>;
}

/**
 * @param rulesFor replaces the proto's options, for a proto of another project
 * @throws TypeError for a method without an access rule
 */
export function serve<Service extends DescService>(
  service: Service,
  implementation: ServiceImpl<Service>,
  rulesFor: (method: DescMethod) => MethodRules = rulesOf,
): Served {
  const bindings: MethodBinding[] = [];
  const streams: StreamBinding[] = [];
  const access = new Map<string, Access>();
  const releasing = new Set<string>();
  for (const method of service.methods) {
    const [rules, procedure] = [rulesFor(method), procedureName(method)];
    access.set(procedure, accessOf(method, rules));
    if (rules.releases) releasing.add(procedure);
    // The type of `implementation` ties each function to the method of its name.
    const binding = { method, handler: Reflect.get(implementation, method.localName), rules };
    if (method.methodKind === 'unary') bindings.push(binding as MethodBinding);
    else if (method.methodKind === 'server_streaming') streams.push(binding as StreamBinding);
    else throw new TypeError(`${procedure} takes a stream of requests, which is not supported`);
  }
  return { bindings, streams, plain: [], access, releasing };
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
