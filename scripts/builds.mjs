// @ts-check
// The builds that go into images, and the code in each.
import { bundleServices } from './bundle-services.mjs';
import { THREADS } from './threads.mjs';

/**
 * @typedef {object} Build
 * @property {string} command that makes it
 * @property {string} program its name in bin/
 * @property {string} entry path in the checkout
 * @property {string[]} threads modules that it runs as threads; paths in the checkout
 * @property {string[]} packages that it resolves while it runs, so that no bundle has them
 * @property {(string | [string, string])[]} files of the checkout that it reads while it runs; a pair for one that has
 *   another place there
 * @property {Record<string, string>} [replaced] modules, each with the module that stands in its place
 * @property {boolean} [smallMemory] an option of its launcher
 * @property {boolean} [precompiled] adds bytecode, for a quicker start; for a program without threads
 */

const threads = THREADS.map((module) => `${module}.ts`);

/** @param {string[]} modules each is replaced by functions that say why they refuse */
const without = (...modules) => Object.fromEntries(modules.map((module) => [module, 'src/cli/lean-refusals.ts']));

/** Every build has the binding of secp256k1 with its loader, and node-addon-api is compiled into our addon. */
const NATIVE_PACKAGES = ['node-addon-api', 'node-gyp-build', 'secp256k1'];

const AGENT_FILES = ['openapi', 'web/agent', 'web/icon.svg', 'web/parts.js', 'web/style.css'];

/** @type {Build} */
const agent = {
  command: 'npm run image',
  program: 'dstack-guest-agent',
  entry: 'src/bin/dstack-guest-agent.ts',
  threads: [],
  packages: [],
  files: [['deploy/image/dstack-guest-agent.toml', 'dstack-guest-agent.toml'], ...AGENT_FILES],
  smallMemory: true,
  precompiled: true,
};

/** @type {Build} */
const kms = {
  command: 'npm run container',
  program: 'dstack',
  entry: 'src/bin/dstack.ts',
  threads,
  packages: ['bcryptjs'],
  files: ['openapi', 'web/icon.svg', 'web/kms', 'web/onboard', 'web/parts.js', 'web/style.css'],
};

/** @satisfies {Record<string, Build>} */
export const BUILDS = {
  'agent-container': {
    ...agent,
    command: 'dstack build-agent',
    files: [['deploy/agent/dstack-guest-agent.toml', 'dstack-guest-agent.toml'], ...AGENT_FILES],
    replaced: without('src/app/agent/simulated-platform.ts'),
  },
  'agent-lean': {
    ...agent,
    command: 'npm run image -- --lean',
    replaced: without('src/app/agent/simulated-platform.ts'),
  },
  agent,
  'kms-lean': {
    ...kms,
    command: 'npm run container -- --lean',
    entry: 'src/bin/dstack-kms.ts',
    replaced: {
      ...without(
        'src/app/kms/simulated-evidence.ts',
        'src/cli/config/other-services.ts',
        'src/cli/policy/setup/setup.ts',
        'src/policy-service/database/connection.ts',
      ),
      'src/cli/shared/project/surroundings.ts': 'src/cli/shared/project/no-surroundings.ts',
    },
  },
  kms: { ...kms, files: [...kms.files, 'deploy/policy/database'] },
  verifier: {
    command: 'npm run container -- --verifier',
    program: 'dstack-verifier',
    entry: 'src/bin/dstack-verifier.ts',
    threads: threads.filter((module) => !module.includes('/pool/')),
    packages: [],
    files: ['openapi/verifier.json'],
  },
};

/**
 * @param {Build} build
 * @param {string} folder receives the bundle
 * @returns the ids of its modules, their licences, and the names of the packages that the build has beside them
 */
export async function bundleBuild(build, folder) {
  const { program, entry, replaced = {}, precompiled = false } = build;
  const options = { commonJs: precompiled, names: { [entry]: program }, replaced };
  const bundle = await bundleServices([entry, ...build.threads], folder, options);
  return { ...bundle, packages: [...build.packages, ...NATIVE_PACKAGES] };
}
