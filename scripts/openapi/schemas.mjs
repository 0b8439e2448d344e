// Messages as JSON Schema (draft 2020-12), in the dialect the prpc paths speak: snake_case names, bytes as hex, 64-bit
// integers as numbers.
import { getComments } from '@bufbuild/protoplugin';
import { prpcFields } from '../../dist/src/http/prpc/field-shape.js';
import { CONSTRAINTS } from './constraints.mjs';

const HEX_SENT = '^(0x)*([0-9a-fA-F]{2})*$';
const HEX_ANSWERED = '^([0-9a-f]{2})*$';

/** `guestagent.v1.GetKeyArgs`: unique among the packages. */
export const schemaName = (message) => message.typeName.replace(/^dstack\./, '');

/** The comment of a message, field or method as one paragraph. */
export function commentOf(desc) {
  return (getComments(desc).leading ?? '').trim().replace(/\s*\n\s*/g, ' ');
}

/** Collects the schemas of all messages that paths refer to. */
export class Schemas {
  #comments;
  #found = new Map();

  /** @param comments registry of the proto files with their comments; the compiled descriptors have none */
  constructor(comments) {
    this.#comments = comments;
  }

  /** By name, for `components.schemas`. */
  get all() {
    return Object.fromEntries([...this.#found].toSorted(([a], [b]) => (a < b ? -1 : 1)));
  }

  /** @param sent true for a request, which may leave out most fields and have others; `exact` if it may have no others */
  refer(message, sent) {
    const name = `${schemaName(message)}`;
    if (!this.#found.has(name)) {
      this.#found.set(name, null);
      this.#found.set(name, this.#schemaOf(message, sent));
    }
    return { $ref: `#/components/schemas/${name}` };
  }

  /** The schema of one field, without its description. */
  valueOf(field, sent) {
    const value = field.value.message === null ? scalar(field.value.kind, sent) : this.refer(field.value.message, sent);
    if (field.repeated) return { type: 'array', items: value };
    if (!field.nullable) return value;
    return value.type === undefined ? { anyOf: [value, { type: 'null' }] } : { ...value, type: [value.type, 'null'] };
  }

  commentOfField(message, field) {
    const found = this.#comments.getMessage(message.typeName).fields.find(({ localName }) => localName === field.local);
    return commentOf(found);
  }

  #schemaOf(message, sent) {
    const fields = prpcFields(message);
    const constraints = CONSTRAINTS[message.typeName];
    const properties = Object.fromEntries(
      fields.map((field) => [
        field.name,
        {
          ...this.valueOf(field, sent),
          ...constraints?.[field.name],
          description: this.commentOfField(message, field),
        },
      ]),
    );
    // A response stays open, because a later release may add fields.
    const answered = { required: fields.filter(({ omitEmpty }) => !omitEmpty).map(({ name }) => name) };
    const description = commentOf(this.#comments.getMessage(message.typeName));
    return {
      type: 'object',
      description,
      properties,
      ...(sent ? constraints && { required: Object.keys(constraints) } : answered),
      ...(sent === 'exact' ? { additionalProperties: false } : {}),
    };
  }
}

function scalar(kind, sent) {
  switch (kind) {
    case 'string':
      return { type: 'string' };
    case 'bytes':
      return { type: 'string', pattern: sent ? HEX_SENT : HEX_ANSWERED };
    case 'bool':
      return { type: 'boolean' };
    default:
      return { type: 'integer', ...(kind.startsWith('u') ? { minimum: 0 } : {}) };
  }
}
