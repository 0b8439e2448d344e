// Compiles the client twice: modules for `import`, CommonJS for `require`. Beside it comes the verifier of the services.
import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { goOnInCurrentNode } from '../../bin/current-node.mjs';

// The bundler needs a newer Node than npm may run this with.
await goOnInCurrentNode();
const { bundleVerifier, copyDeclarations } = await import('../../scripts/bundle-verifier.mjs');

const here = dirname(fileURLToPath(import.meta.url));
const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin/tsc');

function compile(...options) {
  const { status } = spawnSync(process.execPath, [tsc, '-p', here, ...options], { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

rmSync(join(here, 'dist'), { recursive: true, force: true });
compile();
const commonJs = ['--module', 'commonjs', '--moduleResolution', 'bundler', '--verbatimModuleSyntax', 'false'];
compile('--outDir', join(here, 'dist/cjs'), ...commonJs);
writeFileSync(join(here, 'dist/cjs/package.json'), '{"type":"commonjs"}\n');

await bundleVerifier(join(here, 'dist/verify/verify.mjs'));
copyDeclarations(join(here, 'dist/verify/types'));
