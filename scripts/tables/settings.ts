// Tables of settings from a zod schema. The doc comment of a key is its meaning (see sources.ts), and may end in a tag:
// `@default <words>` says what holds where the schema has no value, and `@ignore` marks a key without effect.
import { z } from 'zod';
import { duration } from '../../src/lib/config/duration.ts';
import { ignored } from '../../src/lib/config/unsupported.ts';
import { code, codes, table } from './page.ts';

export interface Layout {
  /** The tables by the names of their parts. A key belongs to the table that lists it, or else its nearest parent. */
  readonly tables: Readonly<Record<string, Table>>;
  /** Markdown by key, for the defaults that the code applies after the schema. Take them from that code. */
  readonly defaults?: Readonly<Record<string, string>>;
  /** Tables whose keys the page lists under another name. */
  readonly repeated?: readonly string[];
}

interface Table {
  /** The parent of all its keys, which only the heading names. */
  readonly under?: string;
  readonly keys: readonly string[];
}

interface Key {
  /** As in `core.backup.holders[].name`. */
  readonly path: string;
  /** Its schema, followed by those that it wraps. */
  readonly layers: readonly z.core.$ZodType[];
  readonly comment: string;
  readonly hasKeys: boolean;
}

function layersOf(schema: z.core.$ZodType): z.core.$ZodType[] {
  if (schema instanceof z.ZodPipe)
    return [schema, ...layersOf(schema.in instanceof z.ZodTransform ? schema.out : schema.in)];
  const { def } = schema as z.ZodType;
  return 'innerType' in def ? [schema, ...layersOf(def.innerType as z.core.$ZodType)] : [schema];
}

/** All keys below a schema, each before its own keys. */
function keysIn(schema: z.core.$ZodType, parent: string): Key[] {
  const inner = layersOf(schema).at(-1);
  if (inner instanceof z.ZodArray) return keysIn(inner.element, `${parent}[]`);
  if (inner instanceof z.ZodRecord) return keysIn(inner.valueType, `${parent}.<name>`);
  if (inner instanceof z.ZodUnion) return inner.options.flatMap((option) => keysIn(option, parent));
  if (!(inner instanceof z.ZodObject)) return [];
  return Object.entries<z.core.$ZodType>(inner.shape).flatMap(([name, value]) => {
    const path = parent === '' ? name : `${parent}.${name}`;
    const layers = layersOf(value);
    const comment = layers.map((layer) => z.globalRegistry.get(layer)?.description).find(Boolean) ?? '';
    const below = keysIn(value, path);
    return [{ path, layers, comment, hasKeys: below.length > 0 }, ...below];
  });
}

const isBelow = (path: string, parent: string): boolean =>
  path.startsWith(`${parent}.`) || path.startsWith(`${parent}[]`);
const isIgnored = ({ layers, comment }: Key): boolean => layers.includes(ignored) || comment.endsWith('@ignore');

/** @param said what the comment or the layout says that the default is */
function defaultOf({ path, layers, hasKeys }: Key, said: string | undefined): string {
  const layer = layers.find((one) => one instanceof z.ZodDefault || one instanceof z.ZodPrefault);
  const value: unknown = layer?.def.defaultValue ?? '';
  const json = JSON.stringify(value);
  if (said !== undefined) {
    if (['""', '[]', '{}'].includes(json)) return said;
    throw new Error(`${path} has a default in its schema, so it must have no @default`);
  }
  if (layer === undefined && !layers.some((one) => one instanceof z.ZodOptional)) return 'required';
  if (json === '{}' && hasKeys) return '';
  if (json === '""' || json === '{}') return 'none';
  if (layers.includes(duration)) return code(`"${json}s"`);
  return code(typeof value === 'string' ? value : json);
}

/**
 * The generated parts of a page of settings. If the schema has keys without effect, the part `ignored` lists them.
 * @throws Error for a key without a comment or a table, and for a key of the layout that the schema lacks
 */
export function settingsParts(
  schema: z.ZodType,
  { tables, defaults = {}, repeated = [] }: Layout,
): Record<string, string> {
  const all = keysIn(schema, '').filter(({ path }) => !repeated.some((parent) => isBelow(path, parent)));
  const places = Object.entries(tables).flatMap(([part, { under, keys }]) =>
    keys.map((key) => ({ part, path: under === undefined ? key : `${under}.${key}`, members: [] as Key[] })),
  );
  for (const path of [...places.map((place) => place.path), ...Object.keys(defaults), ...repeated])
    if (!all.some((key) => key.path === path)) throw new Error(`the schema has no key ${path}`);

  // A table needs no row of its own.
  for (const key of all.filter((one) => !isIgnored(one) && (one.comment !== '' || !one.hasKeys))) {
    if (key.comment === '') throw new Error(`${key.path} needs a doc comment in its schema`);
    const [nearest] = places
      .filter(({ path }) => key.path === path || isBelow(key.path, path))
      .toSorted((one, other) => other.path.length - one.path.length);
    if (nearest === undefined) throw new Error(`${key.path} is in no table: list it in scripts/tables/`);
    nearest.members.push(key);
  }

  const parts = Object.entries(tables).map(([part, { under }]): [string, string] => {
    const rows = places
      .flatMap((place) => (place.part === part ? place.members : []))
      .map((key) => {
        const [meaning = '', said = defaults[key.path]] = key.comment.split(' @default ');
        return [code(key.path.slice(under === undefined ? 0 : under.length + 1)), defaultOf(key, said), meaning];
      });
    return [part, table([under === undefined ? 'key' : `key in ${code(under)}`, 'default', 'meaning'], rows)];
  });
  const withoutEffect = all.filter(isIgnored).map(({ path }) => path);
  return { ...Object.fromEntries(parts), ...(withoutEffect.length > 0 && { ignored: codes(withoutEffect) }) };
}
