import { z } from 'zod';
import { ConfigError } from '../errors/config-error.ts';
import { valueAt } from './merge.ts';

/** Schema of a key of upstream's services without meaning here; accepted so that their files load unchanged. */
export const ignored = z.unknown().optional();

/** Schema of a switch that must stay off, because this release cannot honour it. */
export function alwaysOff(why: string) {
  return z
    .boolean()
    .default(false)
    .refine((value) => !value, why);
}

/** Schema of a key of upstream dstack that cannot be honoured. `advice` names what replaces it. */
export function replaced(advice: string) {
  return z.never({ error: advice }).optional();
}

/** A setting, or one value of it, that an earlier release took. */
export interface RemovedSetting {
  /** The dotted key. */
  readonly key: string;
  /** The only value that is refused. Without it, every value is. */
  readonly value?: string | boolean;
  /** What to do instead, as an imperative that follows "no longer exists, so". */
  readonly step: string;
}

/** @throws ConfigError CONFIG_INVALID naming each of `removed` that the document has, with its step */
export function refuseRemoved(document: unknown, removed: readonly RemovedSetting[], source: string): void {
  const found = removed.flatMap(({ key, value, step }) => {
    const given = valueAt(document, key);
    if (given === undefined || (value !== undefined && given !== value)) return [];
    return [
      `${key}: ${value === undefined ? 'this setting' : `the value ${JSON.stringify(value)}`} no longer exists, so ${step}`,
    ];
  });
  if (found.length > 0) throw new ConfigError('CONFIG_INVALID', `${source}: ${found.join('; ')}`);
}
