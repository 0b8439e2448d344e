import { isBytes } from '../../../lib/encoding/bytes.ts';
import { littleEndian } from '../little-endian.ts';

/** Bytes to insert, by name. */
export type Values = Readonly<Record<string, Uint8Array>>;

/** White space, text, register, insertion, opening and closing bracket, byte with a number of repetitions. */
const TOKEN = /\s+|"([^"]*)"|@(\w{4})|<(\w+)(?:\?(\w))?>|([{[])|([}\]])|([0-9a-f]{2})(?:\*(\d+))?/gy;
const PROCESSOR_REGISTERS = Uint8Array.of(0x5c, 0x2f, 4, ...ascii('_SB_PCI0PRES'));

/** Bytes, a bracket, or the name of what is inserted. */
type Part = Uint8Array | '[' | ']' | '{' | '}' | { readonly insert: string };

/**
 * ACPI byte code written as text (notes/acpi-tables.md section 3.1): hex digits, "text", `{…}` for content after its
 * length, `[…]` for a list of resources, `@NAME` for a register of the processors, `<name>` for a value or another
 * template, `<name?S>` for the template `name+` or `name-`, whichever the switch S selects.
 */
export class Templates {
  readonly #templates: ReadonlyMap<string, readonly Part[]>;

  /** @param text one template a line, its name first; lines that begin with a space continue the one before */
  constructor(text: string, switches: Readonly<Record<string, boolean>>) {
    const lines = text.trim().replaceAll('\n ', ' ').split('\n');
    this.#templates = new Map(
      lines.map((line) => {
        const end = line.indexOf(' ');
        return [line.slice(0, end), partsOf(line.slice(end), switches)];
      }),
    );
  }

  /** The bytes of a template, none if there is no such one. Values come before templates, at any depth. */
  expand(name: string, values: Values = {}): Uint8Array {
    let written: Uint8Array[] = [];
    const outer: Uint8Array[][] = [];
    for (const part of this.#templates.get(name) ?? []) {
      if (isBytes(part)) written.push(part);
      else if (typeof part === 'object') written.push(values[part.insert] ?? this.expand(part.insert, values));
      else if (part === '{' || part === '[') {
        outer.push(written);
        written = [];
      } else {
        const content = Buffer.concat(written);
        written = outer.pop() ?? [];
        written.push(part === '}' ? withLength(content) : resources(content));
      }
    }
    return Buffer.concat(written);
  }

  /** The bytes of a template for each of `items`, one after the other. */
  each<T>(name: string, items: readonly T[], valuesOf: (item: T) => Values): Uint8Array {
    return Buffer.concat(items.map((item) => this.expand(name, valuesOf(item))));
  }
}

/** Joins bytes that follow each other: there are thousands of processors, and each has a template of its own. */
function partsOf(text: string, switches: Readonly<Record<string, boolean>>): readonly Part[] {
  const parts: Part[] = [];
  let bytes: number[] = [];
  const add = (part: Part): void => {
    if (bytes.length > 0) parts.push(Uint8Array.from(bytes));
    bytes = [];
    parts.push(part);
  };
  for (const [, letters, register, insert, by, open, close, byte, times] of text.matchAll(TOKEN)) {
    if (letters !== undefined) bytes.push(...ascii(letters));
    else if (register !== undefined) bytes.push(...PROCESSOR_REGISTERS, ...ascii(register));
    else if (byte !== undefined) bytes.push(...new Uint8Array(Number(times ?? 1)).fill(Number.parseInt(byte, 16)));
    else if (insert !== undefined)
      add({ insert: by === undefined ? insert : `${insert}${switches[by] === true ? '+' : '-'}` });
    else if (open !== undefined || close !== undefined) add((open ?? close) as Part);
  }
  add(Uint8Array.of());
  return parts;
}

/** An integer in byte code, in the shortest form. */
export function integer(value: number): Uint8Array {
  if (value < 2) return Uint8Array.of(value);
  const [prefix, size] = value < 0x100 ? [0x0a, 1] : value < 0x1_0000 ? [0x0b, 2] : [0x0c, 4];
  return Uint8Array.of(prefix, ...littleEndian(value, size));
}

export function ascii(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, 'latin1'));
}

/** Content after its length, which counts its own bytes too. */
function withLength(content: Uint8Array): Uint8Array {
  const { length } = content;
  if (length + 1 < 64) return Buffer.concat([Uint8Array.of(length + 1), content]);
  const size = length + 2 < 2 ** 12 ? 2 : length + 3 < 2 ** 20 ? 3 : 4;
  const total = length + size;
  const head = Uint8Array.of(((size - 1) << 6) | (total & 15), ...littleEndian(total >> 4, size - 1));
  return Buffer.concat([head, content]);
}

function resources(content: Uint8Array): Uint8Array {
  const list = Buffer.concat([integer(content.length + 2), content, Uint8Array.of(0x79, 0)]);
  return Buffer.concat([Uint8Array.of(0x11), withLength(list)]);
}
