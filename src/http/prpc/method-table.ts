import type { DescField, DescMethodUnary } from '@bufbuild/protobuf';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { PrpcMount, StatusByCause } from '../handler-options.ts';
import { type MethodBinding, procedureName } from '../method.ts';
import { UnreadData } from '../unread-data.ts';
import { assertPrpcShape } from './field-shape.ts';
import { type FieldNumbers, upstreamNumbers } from './upstream-numbers.ts';

export type PrpcStatuses = NonNullable<PrpcMount['statuses']>;

export interface PrpcEntry {
  /** Largest body in bytes. */
  readonly maxBody: number;
  readonly procedure: string;
  readonly method: DescMethodUnary;
  readonly handler: MethodBinding['handler'];
  readonly postOnly: boolean;
  readonly rawField: DescField | undefined;
  readonly unread: UnreadData;
  readonly numbers: { readonly request: FieldNumbers; readonly response: FieldNumbers };
  readonly statuses: PrpcStatuses;
  readonly statusByCause: StatusByCause | undefined;
}

/** A mount with its methods by name. */
export interface PrpcTable {
  readonly trimPrefix: string | null;
  readonly entries: ReadonlyMap<string, PrpcEntry>;
  readonly statuses: PrpcStatuses;
}

/** Throws TypeError when two methods have the same name, or when the dialect cannot carry a message. */
export function methodTable(mount: PrpcMount, bindings: readonly MethodBinding[], usualBody: number): PrpcTable {
  const { statuses = {}, absent = [], removed = {} } = mount;
  const entries = new Map<string, PrpcEntry>();
  for (const { method, handler, rules } of bindings) {
    if (method.parent.typeName !== mount.service.typeName || absent.includes(method.name)) continue;
    assertPrpcShape(method.input);
    assertPrpcShape(method.output);
    const entry: PrpcEntry = {
      maxBody: rules.maxBody || usualBody,
      procedure: procedureName(method),
      method,
      handler: refusing(removed[method.name]) ?? handler,
      postOnly: rules.postOnly || rules.exact,
      rawField: method.output.fields.find(({ name }) => name === rules.rawField),
      unread: new UnreadData(method, rules),
      numbers: { request: upstreamNumbers(method.input), response: upstreamNumbers(method.output) },
      statuses,
      statusByCause: mount.statusByCause?.[method.name],
    };
    for (const name of [method.name, ...rules.prpcAliases]) {
      if (entries.has(name))
        throw new TypeError(`two methods of ${mount.service.typeName} are called ${name} over prpc`);
      entries.set(name, entry);
    }
  }
  return { trimPrefix: mount.trimPrefix, entries, statuses };
}

/** A handler that refuses every call with `text`. */
function refusing(text: string | undefined): MethodBinding['handler'] | undefined {
  if (text === undefined) return undefined;
  return () => {
    throw invalidArgument(text);
  };
}
