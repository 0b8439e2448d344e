import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { ownPythonSdk, ownRustSdk } from './own-sdks.mjs';
import { run, toolchain } from './process.mjs';

const NODE = { command: 'node', args: ['--version'], least: [20, 19] };
const PYTHON = { command: 'python3', args: ['--version'], least: [3, 15] };
const GO = { command: 'go', args: ['version'], least: [1, 27] };
const MAVEN = { command: 'mvn', args: ['--batch-mode', '--version'], least: [3, 10] };
const CARGO = { command: 'cargo', args: ['--version'], least: [1, 100] };

/**
 * The clients, each with the toolchain it `needs` and with `prepare`, which installs or compiles it and resolves to the
 * command that runs it. Those of published packages run on `everyPlatform`, the others on TDX. Compiled clients are kept
 * under `work`, and reused while their sources are unchanged.
 */
export function clients(root, work) {
  const source = join(root, 'test', 'interop');
  return [
    {
      name: 'buf curl, by reflection alone',
      needs: NODE,
      prepare: async () => [process.execPath, join(source, 'buf-curl', 'client.mjs')],
    },
    {
      name: 'npm @phala/dstack-sdk',
      needs: NODE,
      everyPlatform: true,
      prepare: () => jsSdk(join(source, 'js-sdk')),
    },
    {
      name: 'Python: generated gRPC, PyPI dstack-sdk',
      needs: PYTHON,
      everyPlatform: true,
      // -B: writes no compiled files next to the sources.
      prepare: async () => [
        await venv(join(source, 'python'), join(work, 'python')),
        '-B',
        join(source, 'python/client.py'),
      ],
    },
    {
      name: 'environments encrypted by the npm and PyPI packages',
      needs: PYTHON,
      // The two entries above install them.
      prepare: async () => [
        process.execPath,
        join(source, 'js-sdk/sealed-env.mjs'),
        join(work, 'python/venv/bin/python'),
      ],
    },
    {
      name: 'Go: generated Connect, gRPC, gRPC-Web',
      needs: GO,
      prepare: () => go(root, join(source, 'go'), join(work, 'go')),
    },
    {
      name: 'SPIFFE: go-spiffe, py-spiffe, java-spiffe and Python',
      needs: PYTHON,
      prepare: () => spiffe(root, join(source, 'spiffe'), join(work, 'spiffe')),
    },
    {
      name: 'sdk/python, packed',
      needs: PYTHON,
      prepare: () => ownPythonSdk(root, join(work, 'own-python'), { amongStrays: true }),
    },
    { name: 'sdk/rust, packed', needs: CARGO, prepare: () => ownRustSdk(root, join(work, 'own-rust')) },
    {
      name: 'sdk/python in common libraries',
      needs: PYTHON,
      prepare: async () => [
        'env',
        `PYTHONPATH=${join(root, 'sdk/python')}${delimiter}${join(source, 'python')}`,
        await venv(join(source, 'libraries/python'), join(work, 'python-libraries')),
        '-B',
        join(source, 'libraries/python/trials.py'),
      ],
    },
    {
      name: 'sdk/typescript in common libraries',
      needs: NODE,
      prepare: () => jsSdk(join(source, 'libraries/js'), 'trials.mjs'),
    },
    {
      name: 'crates.io dstack-sdk',
      needs: CARGO,
      everyPlatform: true,
      // It makes the calls of the two other published SDKs, and takes minutes to compile.
      oneRunIn: 4,
      prepare: () => rust(join(source, 'rust'), join(work, 'rust')),
    },
  ];
}

async function jsSdk(source, program = 'client.mjs') {
  await run('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { cwd: source });
  return [process.execPath, join(source, program)];
}

/** Installs the `requirements.txt` of `source`, and resolves to the interpreter. */
async function venv(source, work) {
  const requirements = readFileSync(join(source, 'requirements.txt'), 'utf8');
  const stamp = join(work, 'installed.txt');
  const interpreter = join(work, 'venv', 'bin', 'python');
  if (!existsSync(stamp) || readFileSync(stamp, 'utf8') !== requirements) {
    await run('python3', ['-m', 'venv', '--clear', join(work, 'venv')], {});
    const options = ['--quiet', '--disable-pip-version-check', '--no-deps', '--only-binary', ':all:'];
    await run(interpreter, ['-m', 'pip', 'install', ...options, '--requirement', join(source, 'requirements.txt')], {});
    writeFileSync(stamp, requirements);
  }
  return interpreter;
}

async function go(root, source, work) {
  copy(source, work);
  const bin = join(work, 'bin');
  mkdirSync(bin, { recursive: true });
  const env = { GOWORK: 'off', PATH: `${bin}${delimiter}${process.env.PATH}` };
  await run('go', ['build', '-o', bin, 'tool'], { cwd: work, env });
  const generate = ['generate', '--template', join(source, 'buf.gen.yaml'), '--output', work];
  await run(join(root, 'node_modules', '.bin', 'buf'), generate, { cwd: root, env });
  await run('go', ['vet', './...'], { cwd: work, env });
  await run('go', ['test', '-c', '-o', join(bin, 'interop.test'), '.'], { cwd: work, env });
  return [join(bin, 'interop.test'), '-test.v', '-test.failfast'];
}

/** The scenarios need several applications, so they start systems of their own. */
async function spiffe(root, source, work) {
  const options = { cwd: source, env: { GOWORK: 'off' } };
  await run('go', ['vet', './...'], options);
  await run('go', ['build', '-buildvcs=false', '-o', join(work, 'service'), '.'], options);
  await run('go', ['build', '-buildvcs=false', '-o', join(work, 'go'), './libraries/go'], options);
  await venv(join(source, 'libraries/python'), join(work, 'python'));
  await java(join(source, 'libraries/java'), join(work, 'java'));
  return [process.execPath, join(root, 'node_modules/vitest/vitest.mjs'), 'run', '--root', root, '--mode', 'spiffe'];
}

async function java(source, work) {
  await toolchain(MAVEN);
  // Jars of earlier versions would stay on the class path.
  rmSync(work, { recursive: true, force: true });
  copy(source, work);
  await run('mvn', ['--batch-mode', '--quiet', 'compile', 'dependency:copy-dependencies'], { cwd: work });
}

async function rust(source, work) {
  copy(source, work);
  await run('cargo', ['build', '--quiet', '--locked'], { cwd: work });
  return [join(work, 'target', 'debug', 'dstack-interop')];
}

/**
 * Copies the sources, because compilers write files next to them. Keeps their timestamps, so that nothing is compiled
 * twice.
 */
function copy(source, work) {
  cpSync(source, work, { recursive: true, preserveTimestamps: true });
}
