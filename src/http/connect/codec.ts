import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create, fromJsonString, toBinary, toJsonString } from '@bufbuild/protobuf';
import { checkJsonLimits } from '../../encoding/json-limits.js';
import { invalidArgument } from '../../errors/service-error.js';
import { jsonFieldNames, jsonText } from '../json-request.js';
import type { UnreadData } from '../unread-data.js';

/** Decodes a request in canonical protobuf JSON. @throws ServiceError INVALID_ARGUMENT */
export function decodeJson(input: DescMessage, body: Uint8Array, unread: UnreadData): MessageShape<DescMessage> {
  let message: MessageShape<DescMessage>;
  let sent: ReadonlySet<string>;
  try {
    const text = jsonText(body);
    checkJsonLimits(text);
    sent = jsonFieldNames(text);
    message = fromJsonString(input, text, { ignoreUnknownFields: true });
  } catch (error) {
    throw invalidArgument(`failed to decode JSON message: ${error instanceof Error ? error.message : String(error)}`);
  }
  unread.checkNames(message, sent, true);
  return message;
}

export function encode(output: DescMessage, answer: MessageInitShape<DescMessage>, json: boolean): Uint8Array {
  const message = create(output, answer);
  return json ? Buffer.from(toJsonString(output, message)) : toBinary(output, message);
}
