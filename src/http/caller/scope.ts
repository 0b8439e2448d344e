/** What callers of the external listener may ask for (notes/guest-api-v1.md section 11). */
export const SCOPES = [
  'guest:version',
  'guest:health',
  'guest:info',
  'guest:attest-app-key',
  'guest:dashboard',
  'guest:containers',
  'guest:logs',
  'guest:metrics',
] as const;

export type Scope = (typeof SCOPES)[number];
