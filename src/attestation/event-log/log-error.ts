import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** @throws VerificationError EVENT_LOG_MALFORMED, always. */
export function malformedLog(what: string, options?: { readonly cause?: unknown }): never {
  throw new VerificationError('EVENT_LOG_MALFORMED', `malformed event log: ${what}`, options);
}

/**
 * The fields of one event in JSON.
 * @param name of the event, for errors
 * @throws VerificationError EVENT_LOG_MALFORMED when `value` is not an object, as for every wrong field
 */
export function eventFields(value: unknown, name: string): JsonFields {
  return new JsonFields(
    value,
    `malformed event log: ${name}`,
    (detail, options) => new VerificationError('EVENT_LOG_MALFORMED', detail, options),
  );
}

/** The event's version: 1 when absent; anything but 1 and 2 is refused. */
export function eventVersion(fields: JsonFields): 1 | 2 {
  const version = fields.has('version') ? fields.value('version') : 1;
  if (version !== 1 && version !== 2) throw fields.refusal('version', 'is neither 1 nor 2');
  return version;
}

/** A text that is hashed. Lone surrogates are refused: they have no UTF-8 form and so no digest. */
export function hashedText(fields: JsonFields, key: string): string {
  const text = fields.string(key);
  if (/\p{Cs}/u.test(text)) throw fields.refusal(key, 'is not well-formed Unicode');
  return text;
}
