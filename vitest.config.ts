// `--mode <suite>` chooses one of SUITES. Without it, the quick and the slow tests run.
import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { defineConfig, type TestUserConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { capturePath, CAPTURES } from './test/support/conformance.ts';
import { filesLeftOut } from './test/support/long-files.ts';
import { ExercisedReporter } from './test/support/native/exercised-reporter.ts';
import { isSample } from './test/support/sample.ts';
import { ShortReporter } from './test/support/short-reporter.ts';

/** `npm test -- slow` runs these, and `npm test` all others. */
const SLOW_SUITES = [
  // These start the commands, a browser, a compiler or a fuzzer many times.
  'test/{bench,bin,cli,deploy,docs,fuzz,native,scripts,web}/**/*.test.ts',
  'test/attestation/browser-bundle.test.ts',
  'test/client/package.test.ts',
  'test/sdk/{bursts,endpoint,endpoint-keys,kept-connections,three-sdks,volume}.test.ts',
  'test/verifier/same-verdict.test.ts',
  // These start a chain.
  'test/kms/policy/chain/**/*.test.ts',
  'test/app/kms/chain*.test.ts',
  'test/app/endings.test.ts',
  // These start several KMSs, or one KMS many times.
  'test/app/kms/{*-epochs,compared-replicas,epoch-logs,key-directory*,kms-model*,leaked-root,registered-roots,rotation*,specified-keys}.test.ts',
  'test/app/endings-of-agents.test.ts',
  'test/onboard/join-*.test.ts',
  // These break a write at each of its steps, or thousands of connections.
  'test/kms/store/{add-root,disk-key-store}.test.ts',
  'test/http/listen/broken-http2.test.ts',
  // These wait for timeouts and renewals, or go through many cases.
  'test/app/{key-on-each-platform,openapi,paths,token-secrecy}.test.ts',
  'test/app/agent/{container,enclave-after-leak,gpus,kms-errors,largest-compose,quote-load,site-forgery,site-statement,tokens}.test.ts',
  'test/app/kms/{admin,audit,backup,compromised-keys,epochs,error-codes,full-disk,named-platforms,ordered-evidence}.test.ts',
  'test/app/kms/{policy-revision,policy-unusable,ready,refusals,root-rescue,tokens}.test.ts',
  'test/attestation/{dcap/differential,gpu/verify}.test.ts',
  'test/attester/{gcp-tdx-device,tpm/quote}.test.ts',
  'test/client/{dstack-kms,kms-anchors}.test.ts',
  'test/http/{heap-cap,unsent-answers,client/connection-pool}.test.ts',
  'test/kms/{audit/audit-log,replicas/epoch-exchange,store/keyring-store}.test.ts',
  'test/policy-service/{concerns,same-decision}.test.ts',
  'test/sdk/{mutual-tls-codes,mutual-tls-cuts,mutual-tls-pem,overdue-renewal,package}.test.ts',
  'test/verifier/{five-verifiers,upstream-verdict,pool/threaded-verifier,collateral/pck-cache,collateral/rate-limits}.test.ts',
];
const OTHER_SUITES = [
  'test/{cloud,conformance,dependencies,interop,deploy/kms,deploy/nitro,machine,upstream/programs}/**',
  '**/node_modules/**',
];

const USUAL: TestUserConfig = {
  include: ['test/**/*.test.ts'],
  exclude: OTHER_SUITES,
  globalSetup: ['test/support/neutral-environment.ts'],
  setupFiles: ['test/support/setup.ts'],
  // Tests wait a lot, for processes and sockets, so there is more than one worker for each core.
  maxWorkers: availableParallelism() + 1,
  // A worker loads the sources once for all its files. They have no state of their own.
  isolate: false,
  restoreMocks: true,
  unstubEnvs: true,
  // Tests start the commands hundreds of times.
  env: { NODE_COMPILE_CACHE: join(import.meta.dirname, 'build/compile-cache') },
  // A poll fails at its timeout even during an attempt, and on a busy machine one call takes longer than a second.
  expect: { poll: { timeout: 10_000 } },
  testTimeout: 60_000,
  hookTimeout: 90_000,
  passWithNoTests: false,
  reporters: [new ShortReporter(), new ExercisedReporter()],
};

/** For the suites whose script in scripts/ makes their environment. */
const PREPARED: TestUserConfig = { ...USUAL, exclude: [], globalSetup: [], reporters: ['default'] };

/** By name, and the main job last. */
class ByName extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const key = ({ moduleId }: TestSpecification): string => moduleId.replace('main-job', 'zz');
    return files.toSorted((one, other) => key(one).localeCompare(key(other)));
  }
}

const ON_MACHINES: TestUserConfig = {
  ...PREPARED,
  reporters: ['verbose'],
  // The machines of all files share one network, and the names and addresses in it.
  maxWorkers: 1,
  sequence: { sequencer: ByName },
  // Each test goes on where the one before it ended.
  bail: 1,
  testTimeout: 600_000,
  hookTimeout: 600_000,
};

const SUITES: Readonly<Record<string, TestUserConfig>> = {
  test: USUAL,
  quick: { ...USUAL, exclude: [...OTHER_SUITES, ...SLOW_SUITES] },
  slow: { ...USUAL, include: SLOW_SUITES, exclude: [...OTHER_SUITES, ...filesLeftOut()] },
  conformance: { ...USUAL, include: ['test/conformance/**/*.test.ts'], exclude: [], reporters: ['default'] },
  dependencies: {
    ...USUAL,
    include: ['test/dependencies/*.test.ts'],
    exclude: [],
    reporters: ['verbose'],
    // The cases mostly wait.
    maxConcurrency: 10,
    testTimeout: 600_000,
    hookTimeout: 300_000,
  },
  cluster: { ...PREPARED, include: ['test/deploy/kms/*.test.ts'], testTimeout: 240_000 },
  machine: { ...ON_MACHINES, include: ['test/machine/*.test.ts'] },
  cloud: { ...ON_MACHINES, include: ['test/cloud/*.test.ts'] },
  enclave: {
    ...PREPARED,
    include: ['test/deploy/nitro/*.test.ts'],
    reporters: ['verbose'],
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
  firmware: { ...PREPARED, include: ['test/interop/firmware/*.test.ts'], reporters: ['verbose'], testTimeout: 900_000 },
  upstream: {
    ...USUAL,
    include: ['test/upstream/programs/*.test.ts'],
    exclude: [],
    reporters: ['verbose'],
    maxWorkers: availableParallelism(),
    expect: { poll: { timeout: 60_000 } },
    testTimeout: 600_000,
  },
  generated: {
    include: ['test/interop/{generated-clients,cluster}/*.test.ts'],
    testTimeout: 600_000,
    hookTimeout: 120_000,
  },
  // These tests mostly wait for tokens to be renewed.
  vault: { include: ['test/interop/vault/*.test.ts'], testTimeout: 300_000, hookTimeout: 120_000, maxWorkers: 2 },
  wallets: { include: ['test/interop/wallets/*.test.ts'], testTimeout: 600_000 },
  spiffe: {
    include: ['test/interop/spiffe/{scenario,libraries}.ts'],
    testTimeout: 40_000,
    hookTimeout: 60_000,
    reporters: [
      'default',
      {
        onTestCaseResult: (test) => console.log(`${test.result().state === 'passed' ? 'ok' : 'not ok'} - ${test.name}`),
      },
    ],
  },
};

export default defineConfig(({ mode }) => {
  const test = SUITES[mode];
  if (test === undefined) throw new Error(`There is no suite ${mode}, only ${Object.keys(SUITES).join(', ')}.`);
  if (mode === 'conformance' && !existsSync(capturePath('tdx'))) {
    console.error(`No conformance vectors in ${CAPTURES}. Set DSTACK_VECTORS to the folder that has them.`);
    process.exit(1);
  }
  if (isSample() && mode === 'slow')
    console.error(`NOT RUN without --all: ${filesLeftOut().length} files of test/support/long-files.ts.`);
  const alias = [
    { find: /^.*\/program-path\.ts$/, replacement: join(import.meta.dirname, 'test/support/bundled-programs.ts') },
  ];
  // All suites transform the same sources.
  return { root: import.meta.dirname, test: { ...test, alias, fsModuleCache: true } };
});
