import { spawnSync } from 'node:child_process';
import { expect, it } from 'vitest';

const SOURCES = new URL('../../../dist/src/', import.meta.url).href;

/** The files of src/ that are loaded with `module`, before any of its functions runs. */
function loadedWith(module: string): readonly string[] {
  const program = `import { registerHooks } from 'node:module';
    registerHooks({ load(url, context, next) { console.log(url); return next(url, context); } });
    await import(process.argv[1]);`;
  const args = ['--input-type=module', '--eval', program, `${SOURCES}${module}`];
  const { stdout, stderr, status } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  expect(status, stderr).toBe(0);
  return stdout.split('\n').flatMap((url) => (url.startsWith(SOURCES) ? [url.slice(SOURCES.length)] : []));
}

/** Of src/attester it needs only the queue in front of its evidence, and of src/cli its words for people. */
const OF_THE_KMS =
  /^((app\/kms|attestation|client|daemon|http|kms|lib|native|onboard|verifier)\/|(app\/[\w-]+|attester\/quote-\w+|cli\/(kms\/(run|announcement)|announcement|shell-word|shared\/(admin\/chosen-config|development\/system-file)))\.js$)/;

it('the KMS loads no device driver, agent code or simulator before its configuration asks for one', () => {
  const loaded = loadedWith('cli/kms/run.js');
  expect(loaded).toContain('app/kms/evidence.js');
  expect(loaded.filter((file) => !OF_THE_KMS.test(file))).toEqual([]);
});
