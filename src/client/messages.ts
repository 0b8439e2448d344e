// The prpc JSON of the messages in gen/, as types alone. The compiler checks each name of a method or a field against
// the protos, and the client library loads no protobuf runtime.
import type { DescMethodUnary, Message, MessageShape } from '@bufbuild/protobuf';
import type { DstackGuest } from '../../gen/dstack/guest/v1/guest_pb.ts';
import type { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import type { Admin } from '../../gen/dstack/kms/v1/admin_pb.ts';
import type { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import type { JsonFields } from '../lib/encoding/json-fields.ts';

export type * from '../../gen/dstack/kms/v1/kms_pb.ts';

type Named<Service extends { method: object }, Prefix extends string = ''> = {
  [Name in keyof Service['method'] & string as `${Prefix}${Capitalize<Name>}`]: Service['method'][Name];
};
type KmsMethods = Named<typeof KMS> & Named<typeof Admin, 'Admin.'>;
type AgentMethods = Named<typeof GuestAgent> & Named<typeof DstackGuest, 'v1/'>;
type Shape<Method, Side extends 'input' | 'output'> = Method extends DescMethodUnary
  ? MessageShape<Method[Side]>
  : never;

/** As in the path of a call. */
export type KmsMethod = keyof KmsMethods;
export type AgentMethod = keyof AgentMethods;
export type RequestOf<Name extends KmsMethod> = Json<Shape<KmsMethods[Name], 'input'>>;
export type ResponseOf<Name extends KmsMethod> = Fields<Shape<KmsMethods[Name], 'output'>>;
export type AgentRequestOf<Name extends AgentMethod> = Json<Shape<AgentMethods[Name], 'input'>>;
export type AgentResponseOf<Name extends AgentMethod> = Partial<
  Record<FieldName<Shape<AgentMethods[Name], 'output'>>, unknown>
>;

type Snake<Name> = Name extends `${infer First}${infer Rest}`
  ? `${First extends Lowercase<First> ? First : `_${Lowercase<First>}`}${Snake<Rest>}`
  : '';
type BySnakeName<M> = { [Name in keyof M as Name extends `$${string}` ? never : Snake<Name>]-?: NonNullable<M[Name]> };

/** A request has its bytes in hex, and leaves out what is undefined. */
type Json<M> = { readonly [Name in keyof BySnakeName<M>]?: JsonValue<BySnakeName<M>[Name]> | undefined };
type JsonValue<Value> = Value extends Uint8Array
  ? string
  : Value extends Message[]
    ? Json<Item<Value>>[]
    : Readonly<Value>;

/** The JSON names of the fields of `M` that have this type. */
export type FieldName<M, Type = unknown> = string &
  { [Name in keyof BySnakeName<M>]: BySnakeName<M>[Name] extends Type ? Name : never }[keyof BySnakeName<M>];
type Part<M, Name> = BySnakeName<M>[Name & keyof BySnakeName<M>];
type Item<List> = List extends readonly (infer One)[] ? One : never;
type Presence = 'required' | 'optional';

/** `JsonFields` of a message, with only the names that it has. Bytes can also be read as their hex text. */
export interface Fields<M> extends Pick<JsonFields, 'keys'> {
  has(name: FieldName<M>): boolean;
  value(name: FieldName<M>): unknown;
  string(name: FieldName<M, string | Uint8Array>): string;
  optionalString(name: FieldName<M, string | Uint8Array>): string | null;
  strings(name: FieldName<M, (string | Uint8Array)[]>, max: number, presence?: Presence): string[];
  boolean(name: FieldName<M, boolean>, fallback: boolean): boolean;
  integer(name: FieldName<M, number | bigint>, max: number): number;
  hex(name: FieldName<M, Uint8Array>, length: number | null): Uint8Array;
  object<Name extends FieldName<M, Message>>(name: Name): Fields<Part<M, Name>>;
  optionalObject<Name extends FieldName<M, Message>>(name: Name): Fields<Part<M, Name>> | null;
  objects<Name extends FieldName<M, Message[]>>(
    name: Name,
    max: number,
    presence?: Presence,
  ): Fields<Item<Part<M, Name>>>[];
  refusal(name: FieldName<M>, detail: string): Error;
}
