/** For each documented error, the rules of an application under which `getKey("ntoes")` gets it. */
export const FOUR_ERRORS = [
  { kmsCode: 'UNAUTHORIZED', code: 'NOT_READY', rules: { minimumGpus: 1 } },
  { kmsCode: 'MEASUREMENT_NOT_FOUND', code: 'NOT_READY', rules: { composeHashes: [] } },
  { kmsCode: 'KEY_NOT_FOUND', code: 'KEY_NOT_FOUND', rules: { declaredKeys: ['notes'], enforceDeclaredKeys: true } },
  { kmsCode: 'INTERNAL_ERROR', code: 'NOT_READY', rules: { currentAppEpoch: 'malformed' } },
] as const;
