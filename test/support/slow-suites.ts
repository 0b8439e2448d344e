/** `npm run test:slow` runs these, and `npm test` all others. */
export const SLOW_SUITES = [
  // These start the commands, a browser, a compiler or a fuzzer many times.
  'test/{bench,bin,cli,deploy,docs,fuzz,native,scripts,web}/**/*.test.ts',
  'test/attestation/browser-bundle.test.ts',
  'test/client/package.test.ts',
  'test/verifier/same-verdict.test.ts',
  // These start a chain.
  'test/kms/policy/chain/**/*.test.ts',
  'test/app/kms/chain*.test.ts',
  // These start several KMSs, or one KMS many times.
  'test/app/kms/{*-epochs,compared-replicas,epoch-logs,key-directory*,kms-model*,leaked-root,registered-roots,rotation*}.test.ts',
  'test/onboard/join-*.test.ts',
  // These break a write at each of its steps, or thousands of connections.
  'test/kms/store/{add-root,disk-key-store}.test.ts',
  'test/http/listen/broken-http2.test.ts',
];
