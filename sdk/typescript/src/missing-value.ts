// A missing value that selects a secret (docs/reference/sdk-secrets.md). Data may lie under that key, so the call goes
// on unless the application says otherwise. The KMS client uses this too.
import { folded, onTheWire } from './options.js';
import { callForSecret, framesBelow } from './stand-in.js';

const CODE = 'DSTACK_MISSING_VALUE';
/** What a template makes of a missing value, as a whole part of a name. */
const FORMATTED = /(?:^|[/:_-])(undefined|null)(?:$|[/:_-])/;
/** A frame with a line of a program, unlike those of `map` and of Node. */
const PLACE = /^\s*at (?:.*? \()?(?!node:)([^ ].*:\d+:\d+)\)?$/;

/** One entry for each line of the program that warns. */
const warned = new Set<string>();

/**
 * Call it before the first `await`, while the caller is on the stack.
 * @param entry the function that the application called
 * @throws TypeError with the code of the warning, if the environment asks for that. Node can only end the process for a
 *   warning, and only after the call has gone on.
 */
export function warnOfMissingValue(problem: string, entry: object = callForSecret): void {
  if ((process.env[CODE] || 'warn') !== 'warn') throw Object.assign(new TypeError(problem), { code: CODE });
  const places = framesBelow(entry).map((frame) => PLACE.exec(frame)?.[1]);
  const place = places.find((each) => each !== undefined && !each.includes('(node:'));
  const message = place === undefined ? problem : `${problem} (at ${place})`;
  if (warned.has(message)) return;
  warned.add(message);
  process.emitWarning(message, { code: CODE });
}

/** For the agent, which takes a name that is left out for the empty one. It refuses null. */
export function checkKeyName(parameter: string, name: unknown): void {
  if (name === undefined) {
    warnOfMissingValue(
      `getKey got no ${parameter}, so it selects the key that all such calls share. Pass a name, or '' if you mean that key`,
    );
  }
  checkFormattedName(parameter, name);
}

/** The message has no other part of the name, which may be a person's. */
export function checkFormattedName(parameter: string, name: unknown): void {
  const word = typeof name === 'string' ? FORMATTED.exec(name)?.[1] : undefined;
  if (word === undefined) return;
  warnOfMissingValue(
    `getKey got a ${parameter} with the part "${word}", so all calls that lack this value share one key. ` +
      'Check the value before you put it into the name',
  );
}

/**
 * An epoch that is left out is the current one. One that is passed without a value was probably lost.
 * @param given the arguments of the call, which has the epochs at `position`
 * @param read what `readEpochs` made of them
 */
export function checkMissingEpochs(
  call: string,
  given: ArrayLike<unknown>,
  position: number,
  read: { readonly rootEpoch?: number | undefined; readonly appEpoch?: number | undefined },
): void {
  if (given.length <= position) return;
  const epochs = given[position];
  const consequence = 'so it selects the current key, which changes with a rotation';
  if (!epochs && typeof epochs !== 'number')
    warnOfMissingValue(`${call} got no value for its epochs, ${consequence}. Pass them, or {} if you mean that key`);
  for (const name of ['rootEpoch', 'appEpoch'] as const) {
    if (read[name] !== undefined || !hasOption(epochs, name)) continue;
    warnOfMissingValue(
      `${call} got no value for ${name}, ${consequence}. Pass the number, or leave ${name} out if you mean that key`,
    );
  }
}

/** True if the option is there in any spelling, even without a value. A row of a database may have it on its prototype. */
export function hasOption(options: unknown, name: string): boolean {
  const fields = Object(options) as object;
  const spellings = [name, onTheWire(name)];
  return spellings.some((each) => each in fields) || Object.keys(fields).some((key) => folded(key) === folded(name));
}
