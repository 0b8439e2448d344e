/** `npm run test:slow` runs these, and `npm test` all others. Most start the commands, a browser or a chain many times. */
export const SLOW_SUITES = ['test/{bench,bin,cli,deploy,docs,web}/**/*.test.ts', 'test/kms/policy/chain/**/*.test.ts'];
