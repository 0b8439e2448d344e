import {
  create,
  createRegistry,
  type DescFile,
  type DescMessage,
  fromJsonString,
  type MessageInitShape,
  type MessageShape,
  type Registry,
  toBinary,
  toJsonString,
} from '@bufbuild/protobuf';
import { perObject } from '../../lib/async/per-object.js';
import { checkJsonLimits } from '../../lib/encoding/json-limits.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import { jsonFields, jsonText } from '../rest/json-request.js';
import { checkExactJson } from '../exact-request.js';
import { isDemand, type UnreadData } from '../unread-data.js';

const registryOfFile = perObject((file: DescFile) => createRegistry(file));

/** The types that a `google.protobuf.Any` in JSON can hold: those of the message's own file. */
export function registryOf({ file }: DescMessage): Registry {
  return registryOfFile(file);
}

/** Decodes a request in canonical protobuf JSON. @throws ServiceError INVALID_ARGUMENT */
export function decodeJson(input: DescMessage, body: Uint8Array, unread: UnreadData): MessageShape<DescMessage> {
  let message: MessageShape<DescMessage>;
  let sent: ReadonlyMap<string, string> | null = null;
  try {
    const text = jsonText(body);
    checkJsonLimits(text);
    if (unread.exact) checkExactJson(input, text, true);
    else sent = jsonFields(text, isDemand);
    message = fromJsonString(input, text, { ignoreUnknownFields: true, registry: registryOf(input) });
  } catch (error) {
    throw invalidArgument(`failed to decode JSON message: ${error instanceof Error ? error.message : String(error)}`);
  }
  if (sent !== null) unread.checkNames(message, sent, true);
  return message;
}

export function encode(output: DescMessage, answer: MessageInitShape<DescMessage>, json: boolean): Uint8Array {
  const message = create(output, answer);
  return json
    ? Buffer.from(toJsonString(output, message, { registry: registryOf(output) }))
    : toBinary(output, message);
}
