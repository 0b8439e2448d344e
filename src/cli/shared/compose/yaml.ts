import { Composer, isAlias, isMap, isNode, isScalar, isSeq, Lexer, type Node, Parser, type YAMLMap } from 'yaml';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { positionIn } from '../../../lib/encoding/text.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';
import { shortened, type Table } from './tree.ts';

// The library parses. Aliases are resolved here, where what they expand to is counted and never copied.

const MAX_TOKENS = 100_000;
const MAX_DEPTH = 64;
export const MAX_VALUES = 100_000;
export const MAX_CHARACTERS = 2 * 1024 * 1024;

/** A value, and its size with all aliases written out. */
interface Expanded {
  readonly value: unknown;
  readonly values: number;
  readonly characters: number;
  readonly depth: number;
}

/** For each mapping, the keys with `!reset` or `!override`: they inherit nothing through `extends`. */
export const replacingKeys = new WeakMap<Table, ReadonlySet<string>>();

export const tooLarge = (): FormatError =>
  new FormatError(`has more than ${MAX_VALUES} values or 2 MiB of text once its aliases and extends are written out`);

/** @throws FormatError with a position, never with a value */
export function readYaml(text: string): unknown {
  const anchors = new Map<string, Expanded | 'open'>();
  const invalid = (node: Node, reason: string): FormatError => invalidAt(text, node.range?.[0] ?? 0, reason);
  let merged = 0;

  function expand(node: unknown): Expanded {
    if (!isNode(node)) return sized(null, []);
    if (isAlias(node)) {
      const found = anchors.get(node.source);
      if (typeof found === 'object') return found;
      throw invalid(
        node,
        found ? 'an anchor contains itself' : 'no anchor above has this name; text that begins with * needs quotes',
      );
    }
    if (/:(omap|pairs|set)$/.test(node.tag ?? '')) throw invalid(node, 'take out this tag, which Compose ignores');
    if (node.anchor) anchors.set(node.anchor, 'open');
    const result = isMap(node) ? expandMap(node) : isSeq(node) ? expandList(node.items) : expandScalar(node);
    if (node.anchor) anchors.set(node.anchor, result);
    return result;
  }

  function expandList(items: readonly unknown[]): Expanded {
    const parts = items.map(expand);
    return sized(
      parts.map(({ value }) => value),
      parts,
    );
  }

  function expandMap(map: YAMLMap): Expanded {
    const [entries, own, replacing] = [new Map<string, unknown>(), new Set<string>(), new Set<string>()];
    const parts: Expanded[] = [];
    for (const pair of map.items) {
      const at = isNode(pair.key) ? pair.key : map;
      const [name, part] = [expand(pair.key), expand(pair.value)];
      const key = name.value;
      if (typeof key !== 'string')
        throw invalid(at, 'a key must be text; put a number, or text with braces, in quotes');
      if (own.has(key)) throw invalid(at, `${shortened(key)} is there twice, and keys must be unique`);
      own.add(key);
      parts.push({ ...part, characters: part.characters + key.length });
      if (key === '<<' && isScalar(pair.key) && pair.key.type === 'PLAIN') {
        for (const source of Array.isArray(part.value) ? part.value : [part.value]) {
          if (!isJsonObject(source)) throw invalid(at, '<< takes mappings only');
          const inherited = Object.entries(source);
          if ((merged += inherited.length + 1) > MAX_VALUES) throw tooLarge();
          for (const [other, value] of inherited) if (!entries.has(other)) entries.set(other, value);
        }
        continue;
      }
      const tag = isNode(pair.value) ? pair.value.tag : undefined;
      if (tag === '!reset' || tag === '!override') replacing.add(key);
      if (tag !== '!reset') entries.set(key, part.value);
    }
    const table = Object.fromEntries(entries);
    if (replacing.size > 0) replacingKeys.set(table, replacing);
    return sized(table, parts);
  }

  return expand(parse(text)).value;
}

function expandScalar(node: Node): Expanded {
  const { value, source } = isScalar(node) ? node : { value: null, source: '' };
  // Compose reads `!!binary` as the text that it encodes, and puts variables into that.
  if (value instanceof Uint8Array) return sized(Buffer.from(value).toString(), []);
  const isPlain = value === null || ['string', 'number', 'boolean'].includes(typeof value);
  return sized(isPlain ? value : source, []);
}

function sized(value: unknown, parts: readonly Expanded[]): Expanded {
  let [values, characters, depth] = [1, typeof value === 'string' ? value.length : 0, 0];
  for (const part of parts) {
    values += part.values;
    characters += part.characters;
    depth = Math.max(depth, part.depth + 1);
  }
  if (values > MAX_VALUES || characters > MAX_CHARACTERS) throw tooLarge();
  if (depth > MAX_DEPTH) throw tooDeep();
  return { value, values, characters, depth };
}

const tooDeep = (): FormatError => new FormatError(`is nested deeper than ${MAX_DEPTH} levels`);

/** Stops at the first limit or mistake: the library alone would collect an error for each character of a bad file. */
function parse(text: string): unknown {
  const parser = new Parser();
  const composer = new Composer({ merge: false, uniqueKeys: false, logLevel: 'silent' });
  let first: FormatError | undefined;
  Object.assign(composer, {
    onError(
      source: number | readonly number[] | { offset: number },
      _code: string,
      message: string,
      isWarning?: boolean,
    ) {
      if (isWarning === true) return;
      const offset = typeof source === 'number' ? source : 'offset' in source ? source.offset : (source[0] ?? 0);
      throw (first ??= invalidAt(text, offset, explained(text, offset, message)));
    },
  });
  let documents = 0;
  function* tokens() {
    let count = 0;
    for (const lexeme of new Lexer().lex(text)) {
      if (++count > MAX_TOKENS) throw new FormatError(`has more than ${MAX_TOKENS} words and signs of YAML`);
      if (parser.stack.length > MAX_DEPTH + 2) throw tooDeep();
      yield* parser.next(lexeme);
    }
    yield* parser.end();
  }
  function* checked() {
    for (const token of tokens()) {
      if (token.type === 'error') throw invalidAt(text, token.offset, explained(text, token.offset, token.message));
      if (token.type === 'document' && ++documents > 1)
        throw new FormatError(
          `has a second YAML document at ${positionIn(text, token.offset)}. Compose would merge it into the first; write them as one, so that a reader sees what runs`,
        );
      yield token;
    }
  }
  const [document] = [...composer.compose(checked())];
  const [error] = document?.errors ?? [];
  if (error !== undefined) throw invalidAt(text, error.pos[0], explained(text, error.pos[0], error.message));
  return document?.contents;
}

const invalidAt = (text: string, offset: number, reason: string): FormatError =>
  new FormatError(`is not valid YAML, ${positionIn(text, offset)}: ${reason}`);

/** The library's reason names a rule of YAML. What breaks it is often a character that cannot be seen. */
function explained(text: string, offset: number, message: string): string {
  const reason = message.replace(/(: | in YAML| ")[^]*/, '').replace(/ \\.*/s, '');
  if (text.startsWith('```', offset)) return 'take out the ``` lines of Markdown';
  const [before, after] = [text.slice(0, offset).split('\n').slice(-2), text.slice(offset).split('\n', 2)];
  const lines = `${before.join('\n')}${after.join('\n')}`.replaceAll(/#.*/g, '');
  if (/[\u00a0\u2000-\u200a\u202f\u3000\p{Cf}]/u.test(lines))
    return `${reason}; this line or one next to it has a non-breaking space or another invisible character`;
  return reason;
}
