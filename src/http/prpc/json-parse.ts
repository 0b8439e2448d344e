import { closingQuote } from '../../lib/encoding/json-string.ts';
import { isUtf8 } from 'node:buffer';
import { invalidArgument, type ServiceError } from '../../lib/errors/service-error.ts';
import { readEscape } from './json-escape.ts';

/** Deepest nesting of objects and lists, the outermost one included. */
export const MAX_JSON_DEPTH = 64;

/** Character codes of the JSON grammar; -1 stands for the end of the text. */
const END = -1;
export const QUOTE = 0x22;
const COMMA = 0x2c;
const MINUS = 0x2d;
const COLON = 0x3a;
export const OPEN_LIST = 0x5b;
const CLOSE_LIST = 0x5d;
export const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

/** Sticky, so that it can match at any offset without copying. */
const NUMBER = /-?(?:0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?/y;
/** Characters of a string that stand for themselves. */
const STRING_RUN = /[ !#-[\]-\uffff]*/y;

/**
 * Reads one JSON text without building a tree: the schema-driven decoder takes the values it wants and skips the rest.
 * Unlike JSON.parse, it neither rounds 64-bit integers nor accepts duplicate keys. Time is linear in the text; depth is
 * bounded by MAX_JSON_DEPTH; the caller bounds the size of the text.
 *
 * Errors are ServiceError INVALID_ARGUMENT with the texts and positions of the parser the existing services use: ` at
 * line L column C`, columns in UTF-8 bytes.
 */
export class JsonReader {
  readonly text: string;
  /** Offset of the next character, UTF-16 units. */
  at = 0;
  /** Set by the decoder when it skips a field. */
  hasUnknownKeys = false;
  #depth = 0;

  constructor(text: string) {
    this.text = text;
  }

  /** Skips white space and returns the next character code, or END. */
  peek(): number {
    const { text } = this;
    for (;;) {
      if (this.at >= text.length) return END;
      const code = text.charCodeAt(this.at);
      if (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09) return code;
      this.at++;
    }
  }

  /** Enters an object or list whose opening character is next. */
  enter(): void {
    if (++this.#depth > MAX_JSON_DEPTH) throw this.errorNext('recursion limit exceeded');
    this.at++;
  }

  /** Leaves an object or list whose closing character is next. */
  leave(): void {
    this.#depth--;
    this.at++;
  }

  /** Reads the next key of an object. Returns null at the end of the object, and consumes it. */
  nextKey(first: boolean): string | null {
    let code = this.peek();
    if (code === CLOSE_OBJECT) {
      this.leave();
      return null;
    }
    if (!first) {
      if (code === END) throw this.error('EOF while parsing an object');
      if (code !== COMMA) throw this.errorNext('expected `,` or `}`');
      this.at++;
      code = this.peek();
    }
    if (code === QUOTE) return this.string();
    if (code === CLOSE_OBJECT) throw this.errorNext('trailing comma');
    if (code === END) throw this.error(first ? 'EOF while parsing an object' : 'EOF while parsing a value');
    throw this.errorNext('key must be a string');
  }

  /** Consumes the colon after a key. */
  colon(): void {
    const code = this.peek();
    if (code === END) throw this.error('EOF while parsing an object');
    if (code !== COLON) throw this.errorNext('expected `:`');
    this.at++;
  }

  /** Moves to the next item of a list. Returns false at the end of the list, and consumes it. */
  nextItem(first: boolean): boolean {
    let code = this.peek();
    if (code === CLOSE_LIST) {
      this.leave();
      return false;
    }
    if (code === END) throw this.error('EOF while parsing a list');
    if (first) return true;
    if (code !== COMMA) throw this.errorNext('expected `,` or `]`');
    this.at++;
    code = this.peek();
    if (code === CLOSE_LIST) throw this.errorNext('trailing comma');
    if (code === END) throw this.error('EOF while parsing a value');
    return true;
  }

  /** Reads a string whose opening quote is next. */
  string(): string {
    const { text } = this;
    const start = ++this.at;
    STRING_RUN.lastIndex = start;
    STRING_RUN.test(text);
    this.at = STRING_RUN.lastIndex;
    const code = text.charCodeAt(this.at);
    if (code === QUOTE) return text.slice(start, this.at++);
    if (code === 0x5c) return this.#parsedString(start) ?? this.#stringWithEscapes(start);
    throw this.#badCharacter();
  }

  /**
   * JSON text in a string, such as evidence, has hundreds of escapes, which JSON.parse reads much faster.
   * @returns null for a malformed string, and for one with \u, where JSON.parse takes half a surrogate pair
   */
  #parsedString(start: number): string | null {
    const end = closingQuote(this.text, start);
    const literal = this.text.slice(start - 1, end + 1);
    if (end === -1 || literal.includes('\\u')) return null;
    try {
      const value = JSON.parse(literal) as string;
      this.at = end + 1;
      return value;
    } catch {
      return null;
    }
  }

  /** Skips one value, without checking the content of a string. For a text that is also read in full. */
  skipUnchecked(): void {
    const end = this.peek() === QUOTE ? closingQuote(this.text, this.at + 1) : -1;
    if (end === -1) this.skip();
    else this.at = end + 1;
  }

  /** Reads the text of a number whose first character is next; `float` is true unless it is written as an integer. */
  number(): { readonly text: string; readonly float: boolean } {
    NUMBER.lastIndex = this.at;
    const match = NUMBER.exec(this.text);
    const end = this.at + (match?.[0].length ?? 1);
    // A digit, dot or exponent right after the match makes the number malformed: 01, 1., 1e.
    if (match === null || /[\d.eE]/.test(this.text.charAt(end))) {
      const code = end >= this.text.length ? 'EOF while parsing a value' : 'invalid number';
      throw this.errorAt(code, end + 1);
    }
    this.at = end;
    return { text: match[0], float: match[1] !== undefined || match[2] !== undefined };
  }

  /** Reads `true`, `false` or `null`, whose first character is next. */
  word<W extends 'true' | 'false' | 'null'>(word: W): W {
    if (!this.text.startsWith(word, this.at)) {
      let at = this.at;
      while (this.text[at] === word[at - this.at]) at++;
      throw this.errorAt(at >= this.text.length ? 'EOF while parsing a value' : 'expected ident', at + 1);
    }
    this.at += word.length;
    return word;
  }

  /** Skips one value of any kind. */
  skip(): void {
    const code = this.peek();
    if (code === QUOTE) this.string();
    else if (code === OPEN_OBJECT) {
      this.enter();
      for (let first = true; this.nextKey(first) !== null; first = false) {
        this.colon();
        this.skip();
      }
    } else if (code === OPEN_LIST) {
      this.enter();
      for (let first = true; this.nextItem(first); first = false) this.skip();
    } else this.#skipScalar(code);
  }

  /** Requires that only white space follows. */
  finish(): void {
    if (this.peek() !== END) throw this.errorNext('trailing characters');
  }

  /** The error for a character that cannot begin a value. */
  noValue(): ServiceError {
    if (this.at >= this.text.length) return this.error('EOF while parsing a value');
    return this.errorNext('expected value');
  }

  /** An error at the current offset: the text up to there has been read. */
  error(message: string): ServiceError {
    return this.errorAt(message, this.at);
  }

  /** An error about the next character; the column includes one of its bytes. */
  errorNext(message: string): ServiceError {
    return this.errorAt(message, this.at, 1);
  }

  /**
   * An error about the value just read, at the position the existing parser reports: after the end of the container if
   * that follows.
   */
  errorAfterValue(message: string): ServiceError {
    const code = this.peek();
    if (code === CLOSE_OBJECT || code === CLOSE_LIST) this.at++;
    return this.error(message);
  }

  /** An error after `count` UTF-16 units of the text and `more` bytes. */
  errorAt(message: string, count: number, more = 0): ServiceError {
    let line = 1;
    let lineStart = 0;
    for (let end = this.text.indexOf('\n'); end >= 0 && end < count; end = this.text.indexOf('\n', lineStart)) {
      line++;
      lineStart = end + 1;
    }
    const column = Buffer.byteLength(this.text.slice(lineStart, count), 'utf8') + more;
    return invalidArgument(`${message} at line ${line} column ${column}`);
  }

  #skipScalar(code: number): void {
    if (code === 0x74) this.word('true');
    else if (code === 0x66) this.word('false');
    else if (code === 0x6e) this.word('null');
    else if (isNumberStart(code)) this.number();
    else throw this.noValue();
  }

  #stringWithEscapes(start: number): string {
    const { text } = this;
    let value = '';
    let from = start;
    for (;;) {
      const code = text.charCodeAt(this.at);
      if (code === QUOTE) return value + text.slice(from, this.at++);
      if (code === 0x5c) {
        value += text.slice(from, this.at);
        const escape = readEscape(text, this.at);
        if ('fault' in escape) throw this.errorAt(escape.fault, escape.end);
        value += escape.value;
        from = this.at = escape.end;
      } else if (code >= 0x20) this.at++;
      else throw this.#badCharacter();
    }
  }

  #badCharacter(): ServiceError {
    if (this.at >= this.text.length) return this.error('EOF while parsing a string');
    return this.errorNext('control character (\\u0000-\\u001F) found while parsing a string');
  }
}

/** True when a number can begin with this character code. */
export function isNumberStart(code: number): boolean {
  return code === MINUS || (code >= 0x30 && code <= 0x39);
}

/**
 * The text of a body. Throws INVALID_ARGUMENT when it is not UTF-8. A byte order mark is kept, and refused by the
 * grammar.
 */
export function utf8Text(body: Uint8Array): string {
  if (!isUtf8(body)) throw invalidArgument('invalid unicode code point: the body is not UTF-8');
  return Buffer.from(body.buffer, body.byteOffset, body.byteLength).toString('utf8');
}
