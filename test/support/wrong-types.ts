const kindOf = (value: unknown): string => (Array.isArray(value) ? 'list' : value === null ? 'null' : typeof value);

/** Named values that a program may pass by mistake in place of `right`. None has the right type and range. */
export function wrongTypes(right: unknown): (readonly [form: string, value: unknown])[] {
  const ofOtherTypes = Object.entries({
    'as text': String(right),
    'as JSON': JSON.stringify(right),
    boxed: Object(right) as unknown,
    'in a list': [right],
    'in a set': new Set([right].flat()),
    'in an object': { value: right },
    'a function': () => right,
    'the text false': 'false',
    'the text 1': '1',
    'empty text': '',
    true: true,
    false: false,
    0: 0,
    1: 1,
    null: null,
  }).filter(([, value]) => kindOf(value) !== kindOf(right));
  return [...ofOtherTypes, ['NaN', Number.NaN], ['negative', -1], ['minus infinity', -Infinity]];
}
