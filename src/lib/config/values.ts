import { z } from 'zod';
import { readEnum } from '../encoding/enum.ts';
import { hex, readHex } from '../encoding/hex.ts';
import { readHost } from '../encoding/host.ts';
import { FormatError, tryRead } from '../errors/format-error.ts';
import { readPath } from '../files/path.ts';

/** Schema of text that a reader turns into a value. The reader's FormatError becomes the message of the key. */
export function textValue<T>(read: (text: string) => T): z.ZodType<T, string> {
  return z.string().transform((text, context) => {
    const value = tryRead(() => read(text));
    if (!(value instanceof FormatError)) return value;
    context.addIssue({ code: 'custom', message: value.message });
    return z.NEVER;
  });
}

export const pathValue = textValue(readPath);
export const pathOrBlank = textValue((text) => (text === '' ? '' : readPath(text)));

/**
 * Where a TCP listener binds. `kmsConfigErrors` judges the name, since the resolver knows more forms than are meant.
 */
export const listenHost = z
  .string()
  .min(1)
  .transform((text) => /^\[(.+)\]$/.exec(text)?.[1] ?? text);

export function hexValue(minBytes?: number, maxBytes?: number): z.ZodType<Uint8Array, string> {
  return textValue((text) => readHex(text, minBytes, maxBytes));
}

/** As lower-case digits without `0x`. */
export function hexText(bytes: number): z.ZodType<string, string> {
  return textValue((text) => hex(readHex(text, bytes)));
}

/** The same, or "" for none. */
export function hexTextOrBlank(bytes?: number): z.ZodType<string, string> {
  return textValue((text) => (text === '' ? '' : hex(readHex(text, bytes))));
}

export const hostValue = textValue((text) => readHost(text).toLowerCase());

export function enumValue<const T extends string>(words: readonly T[]): z.ZodType<T, string> {
  return textValue((text) => readEnum(text, words));
}

type CamelCase<Key> = Key extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<CamelCase<Tail>>}` : Key;
type ReadonlyIfList<Value> = Value extends (infer Item)[] ? readonly Item[] : Value;
type CamelCased<Table> = { readonly [Key in keyof Table as CamelCase<Key>]: ReadonlyIfList<Table[Key]> };

/**
 * A checked table as the code reads it: `site_name` becomes `siteName`. Nested tables stay as they are. The types of
 * the configurations are inferred from this, so a setting that needs no conversion is written only in its schema.
 */
export function camelCased<const Table extends object>(table: Table): CamelCased<Table> {
  const rename = (key: string): string => key.replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  return Object.fromEntries(Object.entries(table).map(([key, value]) => [rename(key), value])) as CamelCased<Table>;
}
