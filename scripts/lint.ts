// `npm run lint [-- <check> …]`: runs the named checks, or all that need nothing but the npm packages.
import { spawnSync } from 'node:child_process';
import { dirname } from 'node:path';

const CHECKS: Readonly<Record<string, string>> = {
  format: 'oxfmt --check',
  code: 'oxlint --deny-warnings',
  promises: 'oxlint --type-aware --config .oxlintrc.promises.json',
  types: 'tsc -p tsconfig.json && tsc -p jsconfig.json && tsc -p sdk/typescript --noEmit',
  // The baseline is the schema of the last release; scripts/compat/record.ts updates it.
  proto: 'buf lint && buf format --diff --exit-code && buf breaking --exclude-imports --against proto/baseline.binpb',
  imports: 'node scripts/check-imports.ts',
  advice: 'node scripts/check-measured-advice.ts',
  unused: 'knip --production --no-progress --no-config-hints --no-tag-hints',
  tests: 'node scripts/check-test-layout.mjs',
  citations: 'node scripts/check-citations.mjs',
  links: 'node scripts/check-links.mjs',
  versions: 'node scripts/check-versions.ts',
  languages: 'node scripts/lint-languages.ts',
};

const asked = process.argv.slice(2);
if (!asked.every((name) => Object.hasOwn(CHECKS, name))) {
  console.error(`usage: npm run lint -- [${Object.keys(CHECKS).join('|')}] …`);
  process.exit(2);
}
const names = asked.length > 0 ? asked : Object.keys(CHECKS).filter((name) => name !== 'languages');
const cwd = dirname(import.meta.dirname);
const failed = names.filter(
  (name) => spawnSync(CHECKS[name] ?? '', { cwd, shell: true, stdio: 'inherit' }).status !== 0,
);
if (failed.length > 0) {
  console.error(`lint failed: ${failed.join(', ')}`);
  process.exitCode = 1;
} else console.log(`lint passed: ${names.join(', ')}`);
