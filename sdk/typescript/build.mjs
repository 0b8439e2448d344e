// Compiles the client twice: modules for `import`, CommonJS for `require`. Beside it comes the verifier of the services,
// unless the option is --client.
import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const withVerifier = !process.argv.includes('--client');
const here = dirname(fileURLToPath(import.meta.url));
const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc');

function compile(project, ...options) {
  const { status } = spawnSync(process.execPath, [tsc, '-p', join(here, project), ...options], { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

if (withVerifier) rmSync(join(here, 'dist'), { recursive: true, force: true });
compile('.');
const commonJs = ['--module', 'commonjs', '--moduleResolution', 'bundler', '--verbatimModuleSyntax', 'false'];
compile('.', '--outDir', join(here, 'dist/cjs'), ...commonJs);
writeFileSync(join(here, 'dist/cjs/package.json'), '{"type":"commonjs"}\n');

if (withVerifier) {
  const { bundleVerifier, bundleVerifierForNode, bundleVerifierForRequire, copyDeclarations } =
    await import('../../scripts/bundle-verifier.mjs');
  await bundleVerifier(join(here, 'dist/verify/verify.mjs'));
  await bundleVerifierForNode(join(here, 'dist/verify/node.mjs'));
  await bundleVerifierForRequire(join(here, 'dist/verify'));
  const declarations = join(here, 'dist/declarations');
  compile('tsconfig.verify.json', '--outDir', declarations);
  for (const types of ['types', 'cjs/types']) copyDeclarations(declarations, join(here, 'dist/verify', types));
  rmSync(declarations, { recursive: true });
}
