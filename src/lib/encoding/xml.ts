import { DstackError } from '../errors/base.ts';
import { utf8 } from './utf8.ts';

/** The bytes are not XML of the strict kind read here, or exceed its limits. */
export class XmlError extends DstackError<'XML_MALFORMED'> {
  constructor(message: string, cause?: unknown) {
    super('XML_MALFORMED', message, { cause });
  }
}

/** A name with its namespace resolved; `prefix` and `namespace` are empty where there is none. */
export interface XmlName {
  readonly prefix: string;
  readonly local: string;
  readonly namespace: string;
}

export interface XmlAttribute extends XmlName {
  readonly value: string;
}

export interface XmlElement extends XmlName {
  /** Every namespace in scope, by prefix; the default one under the empty prefix. */
  readonly namespaces: ReadonlyMap<string, string>;
  readonly attributes: readonly XmlAttribute[];
  readonly children: readonly (XmlElement | string)[];
}

const MAX_DEPTH = 16;
const MAX_ELEMENTS = 4096;
const MAX_ATTRIBUTES = 64;
/** Namespaces in scope, which every element that declares one has in a list of its own. */
const MAX_NAMESPACES = 32;

const DECLARATION = /^<\?xml version="1\.0"(?: encoding="(?:UTF-8|utf-8)")?(?: standalone="(?:yes|no)")?\s*\?>/;
const FORBIDDEN_CHARACTER = /[^\t\n\u0020-\ud7ff\ue000-\ufffd\u{10000}-\u{10ffff}]/u;
const NAME = String.raw`(?:([A-Za-z_][\w.-]{0,63}):)?([A-Za-z_][\w.-]{0,63})`;
const START = new RegExp(`<${NAME}`, 'y');
const ATTRIBUTE = new RegExp(String.raw`[ \t\n]+${NAME}[ \t\n]*=[ \t\n]*(?:"([^"<\t\n]*)"|'([^'<\t\n]*)')`, 'y');
const START_END = /[ \t\n]*(\/?)>/y;
const END = new RegExp(String.raw`</${NAME}[ \t\n]*>`, 'y');
const TEXT = /[^<]+/y;
const REFERENCE = /&(?:(amp|lt|gt|quot|apos)|#(\d{1,7})|#x([\dA-Fa-f]{1,6}));|&/g;
const NAMED: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/**
 * Reads an XML document of elements, attributes and text (XML 1.0 and its namespaces). Nothing is ever fetched or
 * expanded: a document type, processing instructions, CDATA sections, comments and `xml:` attributes are refused, and the
 * only references are those to one character.
 * @returns the root element
 * @throws XmlError
 */
export function parseXml(bytes: Uint8Array): XmlElement {
  const text = decode(bytes);
  return new XmlReader(text, DECLARATION.exec(text)?.[0].length ?? 0).document();
}

/** Line ends become LF, as every reader of XML makes them (XML 1.0 section 2.11). */
function decode(bytes: Uint8Array): string {
  let text: string;
  try {
    text = utf8.decode(bytes);
  } catch (cause) {
    throw new XmlError('not UTF-8', cause);
  }
  const lines = text.replaceAll('\r\n', '\n');
  if (FORBIDDEN_CHARACTER.test(lines)) throw new XmlError('a character that XML does not allow');
  return lines;
}

interface Open extends XmlElement {
  readonly children: (XmlElement | string)[];
}

class XmlReader {
  readonly #text: string;
  #at: number;
  #elements = 0;

  constructor(text: string, at: number) {
    this.#text = text;
    this.#at = at;
  }

  document(): XmlElement {
    this.#space();
    const root = this.#element();
    this.#space();
    if (this.#at < this.#text.length) throw this.#error('more after the root element');
    return root;
  }

  #space(): void {
    this.#match(/[ \t\n]*/y);
  }

  /** The element at the cursor with everything in it. */
  #element(): XmlElement {
    const open: Open[] = [];
    for (;;) {
      const parent = open.at(-1);
      const text = parent === undefined ? null : this.#match(TEXT);
      if (text !== null) parent?.children.push(this.#characters(text[0]));
      const end = parent === undefined ? null : this.#match(END);
      if (parent !== undefined && end !== null) {
        if ((end[1] ?? '') !== parent.prefix || end[2] !== parent.local) throw this.#error('an end without its start');
        open.pop();
        if (open.length === 0) return parent;
        continue;
      }
      const { element, isEmpty } = this.#start(parent?.namespaces ?? new Map());
      parent?.children.push(element);
      if (!isEmpty) open.push(element);
      else if (parent === undefined) return element;
      if (open.length > MAX_DEPTH) throw this.#error(`more than ${MAX_DEPTH} elements inside each other`);
    }
  }

  #start(outer: ReadonlyMap<string, string>): { readonly element: Open; readonly isEmpty: boolean } {
    const start = this.#match(START);
    if (start === null) throw this.#error('neither text nor an element');
    if (++this.#elements > MAX_ELEMENTS) throw this.#error(`more than ${MAX_ELEMENTS} elements`);
    const { namespaces, plain } = this.#attributes(outer);
    const end = this.#match(START_END);
    if (end === null) throw this.#error('an element that does not end');
    const name = this.#name(start[1], start[2], namespaces, namespaces.get('') ?? '');
    const attributes = plain.map(({ prefix, local, value }) => ({
      ...this.#name(prefix, local, namespaces, ''),
      value,
    }));
    if (new Set(attributes.map(({ namespace, local }) => `${local} ${namespace}`)).size < attributes.length)
      throw this.#error('an attribute twice');
    return { element: { ...name, namespaces, attributes, children: [] }, isEmpty: end[1] === '/' };
  }

  /** The attributes at the cursor, declarations of namespaces apart. */
  #attributes(outer: ReadonlyMap<string, string>): {
    readonly namespaces: ReadonlyMap<string, string>;
    readonly plain: readonly { readonly prefix: string | undefined; readonly local: string; readonly value: string }[];
  } {
    const declared = new Map<string, string>();
    const plain = [];
    for (let found = this.#match(ATTRIBUTE); found !== null; found = this.#match(ATTRIBUTE)) {
      const [, prefix, local = '', double, single] = found;
      const value = this.#characters(double ?? single ?? '');
      const declares = prefix === 'xmlns' ? local : prefix === undefined && local === 'xmlns' ? '' : null;
      if (declares === null) plain.push({ prefix, local, value });
      else if (declared.has(declares) || value === '' || /^xml/i.test(declares))
        throw this.#error('a declaration of a namespace that is not allowed');
      else declared.set(declares, value);
      if (declared.size + plain.length > MAX_ATTRIBUTES) throw this.#error(`more than ${MAX_ATTRIBUTES} attributes`);
    }
    const namespaces = declared.size === 0 ? outer : new Map([...outer, ...declared]);
    if (namespaces.size > MAX_NAMESPACES) throw this.#error(`more than ${MAX_NAMESPACES} namespaces`);
    return { namespaces, plain };
  }

  #name(prefix: string | undefined, local = '', namespaces: ReadonlyMap<string, string>, unprefixed: string): XmlName {
    const namespace = prefix === undefined ? unprefixed : namespaces.get(prefix);
    if (namespace === undefined) throw this.#error(`the prefix ${prefix} without a namespace`);
    return { prefix: prefix ?? '', local, namespace };
  }

  #characters(text: string): string {
    if (text.includes(']]>')) throw this.#error('"]]>" in a text');
    return text.replace(REFERENCE, (_, named?: string, decimal?: string, hexadecimal?: string) => {
      if (named !== undefined) return NAMED[named] ?? '';
      const code = decimal === undefined ? Number.parseInt(hexadecimal ?? '', 16) : Number(decimal);
      const character = code <= 0x10ffff ? String.fromCodePoint(code) : '\0';
      if (code !== 0x0d && FORBIDDEN_CHARACTER.test(character)) throw this.#error('a reference to no character');
      return character;
    });
  }

  #match(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text);
    this.#at += found?.[0].length ?? 0;
    return found;
  }

  #error(problem: string): XmlError {
    return new XmlError(`${problem} at character ${this.#at}`);
  }
}
