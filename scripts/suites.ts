// The suites that `npm test -- <suite>` runs. CONTRIBUTING.md describes them.

interface Suite {
  /** It runs in the checkout after the build, with the further arguments of `npm test`. */
  readonly command: readonly string[];
  /** The whole JavaScript SDK is built first. */
  readonly needsSdk?: boolean;
  /** Gives a command that runs first, for those further arguments. */
  readonly before?: (args: readonly string[]) => readonly string[];
}

export const vitest = (...args: string[]): string[] => ['node', 'node_modules/vitest/vitest.mjs', 'run', ...args];

export const SUITES: Readonly<Record<string, Suite>> = {
  quick: { command: vitest('--mode', 'quick') },
  slow: { command: vitest('--mode', 'slow') },
  conformance: { command: vitest('--mode', 'conformance') },
  compat: { command: ['node', 'scripts/compat/check.ts'], needsSdk: true },
  dependencies: { command: ['node', 'scripts/test-dependencies.ts'], needsSdk: true },
  machine: {
    command: ['node', 'scripts/test-machine.ts'],
    needsSdk: true,
    before: (args) => ['node', 'scripts/machine/mutual-tls-parts.ts', ...args],
  },
  interop: { command: ['node', 'scripts/test-interop.mjs'] },
  generated: { command: vitest('--mode', 'generated') },
  'connect-conformance': { command: ['node', 'test/interop/connect-conformance/run.ts'] },
  balancer: { command: ['node', 'scripts/test-cluster.ts', '--no-node'] },
  vault: { command: vitest('--mode', 'vault') },
  install: { command: ['node', 'scripts/test-install.ts'] },
  'first-start': { command: ['node', 'scripts/test-first-start.ts'] },
  awkward: { command: ['bash', 'scripts/test-awkward.sh'], needsSdk: true },
  cloud: { command: ['node', 'scripts/test-cloud.ts'], needsSdk: true },
  cluster: { command: ['node', 'scripts/test-cluster.ts'], needsSdk: true },
  enclave: { command: ['node', 'scripts/test-enclave.ts'], needsSdk: true },
  firmware: { command: ['node', 'scripts/test-firmware.ts'] },
  mutation: {
    command: ['node', 'scripts/mutation/run.ts'],
    needsSdk: true,
    before: () => ['npm', 'ci', '--prefix', 'scripts/mutation', '--no-audit', '--ignore-scripts'],
  },
  runtimes: { command: ['node', 'test/interop/runtimes/run.ts'] },
  'rust-libraries': { command: ['node', 'test/interop/libraries/rust/run.mjs'] },
  upstream: { command: ['node', 'scripts/test-upstream.ts'] },
  wallets: { command: vitest('--mode', 'wallets') },
};
