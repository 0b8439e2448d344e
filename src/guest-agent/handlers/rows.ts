// The rows of the agent's versioned APIs are constants, because the configuration and the mounts read them before any
// dependency exists. A row states where its method is offered, and `rpc` makes its handler.
import type { PathKey } from '../epoch-keys.ts';
import type { DescService } from '@bufbuild/protobuf';
import type { Scope } from '../../http/caller/scope.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { type notServed, type Rpcs, rpcs, type Served } from '../../http/rpcs.ts';

export interface InGroup {
  /**
   * The group of `[[sockets]]` that gets the method. `all` is for what clients call to see whether an agent is there,
   * and which. With `none`, a limited socket must name the method itself.
   */
  readonly group: 'evidence' | 'certificates' | 'identity' | 'keys' | 'signatures' | 'tokens' | 'all' | 'none';
}

export interface InScope {
  /** The scope that a caller needs when the external listener demands tokens (notes/guest-api-v1.md section 11). */
  readonly scope: Scope;
}

export interface OnV0 {
  /**
   * The status of an unversioned method on `/v0`, the API that dstack 0.6.0 kept for older clients
   * (notes/guest-api-v1.md section 12). It is frozen, so a new method is `absent`. The texts are refusals.
   */
  readonly v0: 'served' | 'absent' | { readonly removed: string } | { readonly tdxOnly: string };
}

/** A row for every method of a service, each with the fields of `Stated`: leaving one out does not compile. */
export type AgentRows<S extends DescService, Dependencies, Stated> = {
  readonly [M in keyof S['method']]: Stated & {
    readonly rpc: (dependencies: Dependencies) => Exclude<Rpcs<S>[M], typeof notServed>;
  };
};

/** @param openUrls as for `rpcs` */
export function serveRows<S extends DescService, Dependencies>(
  service: S,
  rows: AgentRows<S, Dependencies, unknown>,
  dependencies: Dependencies,
  openUrls: readonly PlainRoute[],
): Served {
  const made = Object.keys(rows).map((name: keyof S['method']) => [name, rows[name].rpc(dependencies)]);
  return rpcs(service, Object.fromEntries(made) as Rpcs<S>, openUrls);
}

/**
 * One field of the rows, by the names of their methods in the proto. Sockets and scopes know a method by its name alone.
 * @throws TypeError when two services have a method of one name, and its rows disagree
 */
export function statedByMethod<Field extends string, Row extends Record<Field, unknown>>(
  field: Field,
  ...services: readonly (readonly [DescService, Readonly<Record<string, Row>>])[]
): ReadonlyMap<string, Row[Field]> {
  const stated = new Map<string, Row[Field]>();
  for (const [service, rows] of services)
    for (const { name, localName } of service.methods) {
      const value = (rows[localName] as Row)[field];
      if (stated.has(name) && stated.get(name) !== value)
        throw new TypeError(`the rows of ${name} must have the same ${field} in every API version`);
      stated.set(name, value);
    }
  return stated;
}

export function keyResponse<Key>(key: Key & Pick<PathKey, 'signatureChain'>): Key & { signatureChain: Uint8Array[] } {
  return { ...key, signatureChain: [...key.signatureChain] };
}
