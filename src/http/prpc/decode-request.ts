import { create, type DescMessage, type MessageShape } from '@bufbuild/protobuf';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { checkExactJson } from '../exact-request.ts';
import { decodeProtobuf } from '../protobuf-request.ts';
import { jsonFields, jsonText } from '../rest/json-request.ts';
import { askedIn, checkGetBody, isDemand, isEmptyDemand, type UnreadData } from '../unread-data.ts';
import { decodePrpcJson } from './decode-json.ts';
import { decodePrpcQuery } from './decode-query.ts';
import { utf8Text } from './json-parse.ts';
import type { PrpcEntry } from './method-table.ts';
import type { PrpcEncoding, PrpcMode } from './mode.ts';
import { withOwnNumbers } from './upstream-numbers.ts';
import { parseQuery } from './query-tree.ts';

type Request = MessageShape<DescMessage>;

/** How much of a body that is not read is searched for an epoch or a demand. */
const SEARCHED_BYTES = 4096;

/** The message in the body of a POST. Throws ServiceError INVALID_ARGUMENT. */
export function decodePost(
  entry: PrpcEntry,
  mode: PrpcMode,
  encoding: PrpcEncoding,
  body: Uint8Array,
  query: string | null,
): Request {
  const message = decodeBody(entry, mode, encoding, body);
  entry.unread.checkPostQuery(message, query);
  return message;
}

function decodeBody(entry: PrpcEntry, mode: PrpcMode, encoding: PrpcEncoding, body: Uint8Array): Request {
  const { method, unread } = entry;
  if (body.length === 0) return create(method.input);
  if (method.input.typeName === 'google.protobuf.Empty') {
    // Any body is accepted here, also one that is not JSON. The SDKs send `{}`, which has no room for a name.
    if (body.length > 2) {
      const start = Buffer.from(body.subarray(0, SEARCHED_BYTES)).toString('latin1');
      unread.checkIgnored(start.match(/(?<=")[\w-]{1,16}(?="\s*:(?!\s*(?:null|"(?:0x)?")))/g) ?? []);
    }
    return create(method.input);
  }
  if (encoding === 'protobuf')
    return decodePrpcBinary(method.input, withOwnNumbers(body, entry.numbers.request), unread);
  if (mode.open === true && (body[0] ?? 0) <= 0x20 && isProtobuf(method.input, body))
    throw invalidArgument('the body is valid as JSON and as protobuf: send a Content-Type');
  const text = mode.strict === true ? utf8Text(body) : jsonText(body);
  if (unread.exact) checkExactJson(method.input, text, false);
  const message = decodePrpcJson(method.input, text, (read) => unread.checkNames(read, jsonFields(text, isDemand)));
  unread.checkNamed(message, text);
  return message;
}

/** The message in the query of a GET. Throws ServiceError INVALID_ARGUMENT. */
export function decodeGet({ method, unread }: PrpcEntry, body: Uint8Array, query: string | null): Request {
  if (body.length > 0)
    checkGetBody(
      body,
      method.input.fields.map(({ name }) => name),
    );
  const message = decodePrpcQuery(method.input, query);
  if (query !== null && method.input.fields.length > 0) {
    const sent = new Map<string, string | null>();
    for (const [name, node] of parseQuery(query).parts)
      if (node.kind !== 'text') sent.set(name, null);
      else if (node.text !== '' && !isEmptyDemand(name, node.text)) sent.set(name, node.text);
    // A parameter without `=` is the rest of a value whose `&` was not escaped, as in `path=AT&T`.
    if (unread.strict)
      for (const name of query.split('&')) if (name !== '' && !name.includes('=')) sent.set(name, null);
    sent.delete('json');
    sent.delete('encoding');
    unread.checkNames(message, sent);
  } else if (query !== null) unread.checkIgnored(askedIn(query).keys());
  unread.checkNamed(message, null);
  return message;
}

/** A newline is also the tag of field 1, and `{` the length 123. */
function isProtobuf(input: DescMessage, body: Uint8Array): boolean {
  try {
    decodePrpcBinary(input, body);
    return true;
  } catch {
    return false;
  }
}

/**
 * Decodes the body of a prpc POST in protobuf mode (notes/prpc.md section 7): raw proto3 bytes, zero bytes
 * for the default message, unknown fields dropped; a message of type google.protobuf.Empty takes any body.
 * Throws ServiceError INVALID_ARGUMENT.
 */
export function decodePrpcBinary<D extends DescMessage>(
  desc: D,
  body: Uint8Array,
  unread?: UnreadData,
): MessageShape<D> {
  if (body.length === 0 || desc.typeName === 'google.protobuf.Empty') return create(desc);
  return decodeProtobuf(desc, body, unread);
}
