// A missing value must select no secret (docs/reference/sdk-secrets.md). The KMS client uses this too.
import { unescape } from 'node:querystring';
import { onTheWire, type Refuse, typeError } from './options.ts';

/**
 * A template makes these texts of a value that is missing. Real names have such words too, so one counts only at the end
 * of a part, and `null`, which is a surname, only as a whole part.
 */
const FORMATTED = /(?:(?<![^/:_-])(?:undefined|NaN|Invalid Date)|(?<![^/:])null)(?![^/:])|\[object \w+\]/;

/** No message has another part of the name, which may be a person's. */
export function checkKeyName(parameter: string, name: unknown, refuse: Refuse = typeError): void {
  if (typeof name !== 'string')
    throw refuse(`getKey got no ${parameter}. It must be a string, since all calls without one would share a key`);
  const word = (FORMATTED.exec(name) ?? FORMATTED.exec(unescape(name)))?.[0];
  if (word === undefined) return;
  throw refuse(
    `getKey got a ${parameter} with the part "${word}", so all calls that lack this value would share a key. ` +
      `Check the value before you put it into the ${parameter}`,
  );
}

/**
 * An epoch that is left out is the current one. One that is passed without a value was probably lost.
 * @param given the arguments of the call, which has the epochs at `position`
 * @param read the result of `readEpochs` for them
 */
export function checkMissingEpochs(
  call: string,
  given: ArrayLike<unknown>,
  position: number,
  read: { readonly rootEpoch?: number | undefined; readonly appEpoch?: number | undefined },
  refuse: Refuse = typeError,
): void {
  if (given.length <= position) return;
  const epochs = given[position];
  if (!epochs) throw refuse(`${call} got no value for its epochs. Pass them, or {} for the current key`);
  for (const name of ['rootEpoch', 'appEpoch'] as const)
    if (read[name] === undefined && hasOption(epochs, name))
      throw refuse(`${call}: ${name} is unknown, so name it as a number, or leave it out for the current key`);
}

/** Finds an option in either spelling, even without a value. A row of a database may have it on its prototype. */
export function hasOption(options: unknown, name: string): boolean {
  return [name, onTheWire(name)].some((spelling) => spelling in Object(options));
}
