// The messages of Admin and Onboard, between their types in gen/ and prpc. A decoded message has a default in
// every field that the server leaves out, so its JSON is kept beside it. A message in protobuf has no sent fields.
import {
  create,
  type DescMessage,
  type DescMethodUnary,
  fromBinary,
  type Message,
  type MessageInitShape,
  type MessageShape,
} from '@bufbuild/protobuf';
import { PrpcErrorSchema } from '../../../../gen/dstack/errors/v1/errors_pb.ts';
import { decodePrpcJson } from '../../../http/prpc/decode-json.ts';
import { encodePrpcJson } from '../../../http/prpc/encode-json.ts';
import { prpcFields } from '../../../http/prpc/field-shape.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';

type Json = Readonly<Record<string, unknown>>;

const received = new WeakMap<object, { readonly json: Json; readonly fields: readonly PropertyKey[] }>();

export function encodeRequest<I extends DescMessage>(
  { input }: DescMethodUnary<I>,
  request?: MessageInitShape<I>,
): Json {
  return (JSON.parse(encodePrpcJson(input, create(input, request))) as Json | null) ?? {};
}

/** @throws CommandError UNAVAILABLE */
export function decodeResponse<O extends DescMessage>(
  { name, output }: DescMethodUnary<DescMessage, O>,
  sent: Json | Uint8Array,
): MessageShape<O> {
  try {
    if (sent instanceof Uint8Array) return fromBinary(output, sent);
    const response = decodePrpcJson(output, JSON.stringify(sent));
    remember(output, response, sent);
    return response;
  } catch (error) {
    throw new CommandError('UNAVAILABLE', `the response to ${name} does not decode: ${messageChain(error)}`);
  }
}

/** The text of a refusal in protobuf; null if it has none. */
export function binaryErrorIn(body: Uint8Array): string | null {
  try {
    return fromBinary(PrpcErrorSchema, body).error || null;
  } catch {
    return null;
  }
}

function remember(desc: DescMessage, message: object, json: unknown): void {
  if (!isJsonObject(json)) return;
  const sent = prpcFields(desc).filter(({ name }) => Object.hasOwn(json, name));
  received.set(message, { json, fields: sent.map(({ local }) => local) });
  for (const { name, local, value } of sent) {
    if (value.message === null) continue;
    const [parts, texts] = [[Reflect.get(message, local) as object].flat(), [json[name]].flat()];
    parts.forEach((part, at) => remember(value.message, part, texts[at]));
  }
}

/** A response, or a message in it, as the KMS has sent it. */
export const sentJson = (message: Message): Json => received.get(message)?.json ?? {};

/** False if the field has only its default, because the KMS has left it out. A copy of a message has no sent fields. */
const wasSent = <M extends Message>(message: M, field: keyof M): boolean =>
  received.get(message)?.fields.includes(field) === true;

/** Demands fields that every KMS sends, and whose default would read as good news. @throws CommandError */
export function withFields<M extends Message>(message: M, ...fields: readonly (keyof M & string)[]): M {
  const lacking = fields.filter((field) => !wasSent(message, field));
  if (lacking.length === 0) return message;
  throw new CommandError('UNAVAILABLE', `the response is not that of a KMS, since it lacks ${lacking.join(' and ')}`);
}
