/**
 * Root of every error this project throws on purpose.
 *
 * `code` comes from a closed union per area, so that decisions and tests are made on codes and never
 * on prose. `cause` keeps the error underneath; `messageChain` renders both the way the prpc dialect
 * shows them (notes/prpc.md section 8: outermost first, joined by ": ").
 */
export abstract class DstackError<C extends string = string> extends Error {
  readonly code: C;

  constructor(code: C, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
    this.name = new.target.name;
  }
}

/** Also true for an error of another realm, as those of Node are under Jest and in `node:vm`. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || /^\[object (?:Error|DOMException)\]$/.test(Object.prototype.toString.call(value));
}

/** null in place of an error of this class. Any other error is passed on. */
export function orNull<T>(kind: abstract new (...parameters: never[]) => DstackError, read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof kind) return null;
    throw error;
  }
}

/** The error texts of `error` and its causes, outermost first, joined by ": ". At most 16 links are followed. */
export function messageChain(error: unknown): string {
  const parts: string[] = [];
  let at: unknown = error;
  for (let depth = 0; isError(at) && depth < 16; depth++) {
    // Node reports a failure to connect to each address of a host without a message of its own.
    parts.push(
      at.message === '' && 'errors' in at && Array.isArray(at.errors)
        ? at.errors.map(messageOf).join(', ')
        : at.message,
    );
    at = at.cause;
  }
  return parts.length > 0 ? joinMessages(parts) : String(error);
}

/** Joins the messages of an error and its causes. A cause that an outer message quotes is not repeated. */
export function joinMessages(messages: readonly string[]): string {
  const clause = (text: string): string => `: ${text.replace(/\s+/g, ' ').trim()}: `;
  return messages.reduce((text, message) => {
    if (text === '') return message;
    return clause(text).includes(clause(message)) ? text : `${text}: ${message}`;
  }, '');
}

function messageOf(error: unknown): string {
  return isError(error) ? error.message : String(error);
}
