import type { DescField, DescMessage } from '@bufbuild/protobuf';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { JsonReader, OPEN_OBJECT } from './prpc/json-parse.ts';
import { shortened } from './prpc/json-scalar.ts';

// For methods with the option `exact`: a request in which a decoder would drop anything is refused, at any depth. A
// `null` is an absent field, so nothing is dropped with it. Each function throws INVALID_ARGUMENT.

const NULL = 0x6e;

/** @param camelCase the codec also reads the JSON names of fields */
export function checkExactJson(desc: DescMessage, text: string, camelCase: boolean): void {
  checkObject(desc, new JsonReader(text), camelCase);
}

function checkObject(desc: DescMessage, reader: JsonReader, camelCase: boolean, where = ''): void {
  if (reader.peek() !== OPEN_OBJECT) throw invalidArgument(`${desc.name} must be a JSON object${where}`);
  const seen = new Set<DescField>();
  reader.enter();
  for (let key = reader.nextKey(true); key !== null; key = reader.nextKey(false)) {
    const field = desc.fields.find(({ name, jsonName }) => name === key || (camelCase && jsonName === key));
    if (field !== undefined && seen.has(field)) throw invalidArgument(`duplicate field \`${key}\``);
    if (field !== undefined) seen.add(field);
    reader.colon();
    if (reader.peek() === NULL) reader.word('null');
    else if (field === undefined) throw unknownField(desc, shortened(key));
    else if (field.fieldKind === 'message') checkObject(field.message, reader, camelCase, ` (field \`${key}\`)`);
    else reader.skipUnchecked();
  }
}

/** Also throws the reader's own errors, if `body` is malformed. */
export function checkExactBinary(desc: DescMessage, body: Uint8Array): void {
  const seen = new Set<DescField>();
  for (const reader = new BinaryReader(body); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    const field = desc.fields.find((candidate) => candidate.number === number);
    if (field === undefined) throw unknownField(desc, String(number));
    if (seen.has(field) && field.fieldKind !== 'list') throw invalidArgument(`duplicate field \`${field.name}\``);
    seen.add(field);
    if (field.fieldKind === 'message') checkExactBinary(field.message, reader.bytes());
    else reader.skip(type, number);
  }
}

/** The query of a POST is not read. */
export function checkExactQuery(query: string): void {
  const name = [...new URLSearchParams(query).keys()].find((key) => key !== 'json');
  if (name !== undefined) throw invalidArgument(`parameter \`${shortened(name)}\` is not read: send it in the body`);
}

function unknownField({ name, fields }: DescMessage, sent: string): Error {
  return invalidArgument(`unknown field \`${sent}\`: ${name} has ${fields.map((field) => field.name).join(', ')}`);
}
