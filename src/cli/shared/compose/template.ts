import { FormatError } from '../../../lib/errors/format-error.ts';

// Compose's interpolation: `$NAME`, `${NAME}`, `${NAME:-default}` and its relatives, and `$$` for a dollar sign.

const MAX_DEPTH = 32;
const REFERENCE = /\$(?:(\$)|([A-Za-z_]\w*)|\{(?:([A-Za-z_]\w*)(\}|:?[-+?]))?)/g;

/** The names in a text, with those in defaults. */
export function variablesIn(text: string): string[] {
  const names = new Set<string>();
  if (text.includes('$'))
    for (const [, name] of text.matchAll(/\$(?:\$|\{?([A-Za-z_]\w*))/g)) if (name !== undefined) names.add(name);
  return [...names];
}

export const hasVariable = (text: string): boolean => variablesIn(text).length > 0;

/** The variable without which Compose does not start. */
export class MissingVariable extends FormatError {
  readonly variable: string;

  constructor(variable: string) {
    super(`needs a value of ${variable}`);
    this.variable = variable;
  }
}

/** @throws FormatError, MissingVariable */
export function interpolate(text: string, valueOf: (name: string) => string | undefined, depth = 0): string {
  if (depth > MAX_DEPTH) throw new FormatError(`has variables nested deeper than ${MAX_DEPTH} levels`);
  const references = new RegExp(REFERENCE);
  let [result, done] = ['', 0];
  for (let match = references.exec(text); match !== null; match = references.exec(text)) {
    const [, dollar, bare, braced, operator = '}'] = match;
    result += text.slice(done, match.index);
    done = references.lastIndex;
    const name = bare ?? braced;
    if (dollar !== undefined) result += '$';
    else if (name === undefined) throw malformed();
    else if (operator === '}') result += valueOf(name) ?? '';
    else {
      const end = closingBrace(text, done);
      const [value, other] = [valueOf(name), text.slice(done, end)];
      const isSet = value !== undefined && (value !== '' || !operator.startsWith(':'));
      if (operator.endsWith('?') && !isSet) throw new MissingVariable(name);
      const takesOther = operator.endsWith('+') ? isSet : !isSet;
      result += takesOther ? interpolate(other, valueOf, depth + 1) : (value ?? '');
      done = references.lastIndex = end + 1;
    }
  }
  return result + text.slice(done);
}

/** What a text is when nothing is sealed. A variable that has no default stays as it is written. */
export function withDefaults(text: string): string {
  if (!text.includes('$')) return text;
  try {
    return interpolate(
      text.replaceAll(/\$(\$|\w|\{\w+(?:\}|:?\?))/g, (all, rest) => (rest === '$' ? all : `$${all}`)),
      () => undefined,
    );
  } catch {
    return text;
  }
}

const malformed = (): FormatError =>
  new FormatError(
    'has a ${ that is not ${NAME} or ${NAME:-default} with its closing brace. For a dollar sign, write $$',
  );

/** Braces may nest. Where they do not balance, Compose takes the last one of the line. */
function closingBrace(text: string, start: number): number {
  let [open, last] = [1, -1];
  for (let at = start; at < text.length && text[at] !== '\n'; at++) {
    if (text[at] === '{') open++;
    if (text[at] !== '}') continue;
    last = at;
    if (--open === 0) break;
  }
  if (last === -1) throw malformed();
  return last;
}
