import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';

const DSTACK = fileURLToPath(new URL('../../dist/src/bin/dstack.js', import.meta.url));

/** Prints the path of every module that is loaded, to standard error. */
const HOOK = `data:text/javascript,import { registerHooks } from 'node:module';
registerHooks({ load(url, context, next) { process._rawDebug('loaded ' + url); return next(url, context); } });`;

function run(...args: string[]): { readonly modules: readonly string[]; readonly stdout: string } {
  const { stdout, stderr } = spawnSync(process.execPath, ['--import', HOOK, DSTACK, ...args], { encoding: 'utf8' });
  const files = stderr.matchAll(/^loaded file:.*\/(?:dist|node_modules)\/(.*)$/gm);
  return { modules: [...files].map(([, file = '']) => file), stdout };
}

/** What declaring commands takes. The services have more than 600 modules, and each costs time. */
const LIGHT =
  /^(commander\/|src\/(bin|lib\/errors)\/|src\/(cli\/([a-z/-]+\/(admin-)?definition|program|root-command|run-program|shared-options|terminal-io)|daemon\/heap-limits|http\/client\/lookup-time|lib\/files\/build-version|attestation\/certificate-fetcher|lib\/config\/(proxy-address|quick-start)|lib\/encoding\/printable)\.js)/;
/** Readers of option values. */
const READERS =
  /^src\/(cli\/option-values|lib\/encoding\/(hex|enum)|lib\/files\/path|daemon\/config\/log-level|kms\/config\/expected-root|attestation\/(tee-variant|platform-rules)|attestation\/dcap\/(tcb-status|pccs-pin))\.js/;

it.each([
  '--version',
  '--help',
  'kms --help',
  'agent --help',
  'dev --help',
  'verify --help',
  'collateral fetch --help',
])('dstack %s loads nothing of what commands do', (args) => {
  const { modules, stdout } = run(...args.split(' '));
  expect(stdout).not.toBe('');
  expect(modules.filter((module) => !LIGHT.test(module) && !READERS.test(module))).toEqual([]);
  expect(modules.length).toBeLessThan(62);
});

it('the version names the commit it was built from', () => {
  expect(run('--version').stdout).toMatch(/^\d+\.\d+\.\d+ \(git:[0-9a-f]{20}\)\n$/);
});
