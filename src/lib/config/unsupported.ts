import { z } from 'zod';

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
