// A version is named by its hash, so that every copy of a fleet's folder gives it the same name.
import { CommandError } from '../../../lib/errors/command-error.ts';

export const shortHash = (composeHash: string): string => composeHash.slice(0, 12);

/** Such as web@5d41c7a09be3. */
export const versionName = (app: string, { composeHash }: { readonly composeHash: string }): string =>
  `${app}@${shortHash(composeHash)}`;

/**
 * Splits `web@5d41c7a0` into the application and the start of the hash. `start` is null for `web` alone.
 * @throws CommandError USAGE
 */
export function readVersionName(text: string): { readonly name: string; readonly start: string | null } {
  const [, name, start = null] = /^([^@]+)(?:@([0-9a-f]{8,64}))?$/.exec(text) ?? [];
  if (name !== undefined) return { name, start };
  throw new CommandError(
    'USAGE',
    `${text} names no version. Give the application, @, and at least the first 8 digits of the hash, as \`dstack fleet status\` lists them`,
  );
}
