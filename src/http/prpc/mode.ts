import { jsonFields, jsonText } from '../rest/json-request.ts';
import { percentDecode } from './percent-decode.ts';

export type PrpcEncoding = 'json' | 'protobuf';

/** Encodings of one call. */
export interface PrpcMode {
  /** Encoding of the request body, the answer and errors. */
  readonly dispatch: PrpcEncoding;
  /** The headers name no encoding: a body decides by its first byte, and `dispatch` holds without one. */
  readonly open?: true;
  /** `?json`, the form of the SDKs: a byte order mark is refused, as by upstream dstack. */
  readonly strict?: true;
}

const JSON_THROUGHOUT: PrpcMode = { dispatch: 'json' };
const JSON_BY_QUERY: PrpcMode = { ...JSON_THROUGHOUT, strict: true };
const PROTOBUF: PrpcMode = { dispatch: 'protobuf' };
const OPEN: PrpcMode = { ...PROTOBUF, open: true };
/** As `OPEN`, for clients that read text. */
const OPEN_TO_TEXT: PrpcMode = { ...JSON_THROUGHOUT, open: true };

/** What `curl -d` and the `fetch` of browsers send with a text unless told otherwise. */
const TYPES_OF_TEXT = /^(?:application\/x-www-form-urlencoded|text\/plain)\s*(?:;|$)/i;

/**
 * Decides between JSON and protobuf (notes/prpc.md section 3).
 *
 * `verb` is the HTTP method; `query` the raw query without `?`, or null; `contentType` the header as
 * received, or null.
 */
export function prpcMode(verb: string, query: string | null, contentType: string | null): PrpcMode {
  if (verb === 'GET' || verb === 'HEAD') return JSON_THROUGHOUT;
  if (query !== null && asksForJson(query)) return JSON_BY_QUERY;
  if (contentType === null) return OPEN;
  if (isJsonContentType(contentType)) return JSON_THROUGHOUT;
  return TYPES_OF_TEXT.test(contentType) ? OPEN_TO_TEXT : PROTOBUF;
}

/**
 * The encoding of a request whose body has arrived. Text is told by its first byte, `{` or a letter: in protobuf it
 * would begin a field numbered 11 to 15, which no request has. The first byte of a UTF-8 mark is no tag at all.
 */
export function encodingOf({ open, dispatch }: PrpcMode, body: Uint8Array): PrpcEncoding {
  const [first] = body;
  if (open !== true || first === undefined) return dispatch;
  return (first > 0x5a && first < 0x80) || first === 0xef || isIndentedObject(body) ? 'json' : 'protobuf';
}

/** White space is also a valid protobuf tag, so only the whole body can tell. */
function isIndentedObject(body: Uint8Array): boolean {
  if (body.find((byte) => byte > 0x20) !== 0x7b) return false;
  try {
    jsonFields(jsonText(body));
    return true;
  } catch {
    return false;
  }
}

/**
 * `application/json` with any parameters, in any case. A header that was sent twice arrives as a list; the
 * published Rust clients do that.
 */
function isJsonContentType(contentType: string): boolean {
  if (contentType === 'application/json') return true;
  const end = contentType.search(/[;,]/);
  return (end < 0 ? contentType : contentType.slice(0, end)).trim().toLowerCase() === 'application/json';
}

/** Only the first field named `json` counts. Its name is compared percent-decoded, its value undecoded. */
function asksForJson(query: string): boolean {
  const end = query.indexOf('#');
  for (const field of (end < 0 ? query : query.slice(0, end)).split('&')) {
    const equals = field.indexOf('=');
    const name = equals < 0 ? field : field.slice(0, equals);
    if (percentDecode(name, { plusIsSpace: true }) !== 'json') continue;
    const value = equals < 0 ? '' : field.slice(equals + 1);
    return value === '' || value === '1' || value === 'true';
  }
  return false;
}
