// `node scripts/check-measured-advice.ts [folder]`: a measured service can never change, so neither its code nor the
// pages of a KMS may name a command or a page of the manual outside comments.
import { globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** With all that they import. */
const MEASURED = ['src/{kms,onboard,app/kms,app/agent}/**/*.ts', 'web/{kms,onboard}/*.{html,js}', 'web/*.js'];
/** "dstack guest agent" is the subject of a certificate. */
const ADVICE = /(?<!upstream )\bdstack (?!guest agent)[a-z]+|\bdocs\/[\w./#-]+/g;
const IMPORT = /(?<!\bimport type [^;]*)\b(?:from |import |import\(\s*)'(\.[^']+)'/g;

const root = process.argv[2] ?? dirname(import.meta.dirname);
const files = new Set(globSync(MEASURED, { cwd: root }));
for (const file of files) {
  const code = readFileSync(join(root, file), 'utf8').replaceAll(/^ *(\/\/|\/\*|\* ).*/gm, '');
  if (file.startsWith('src/'))
    for (const [, name = ''] of code.matchAll(IMPORT)) {
      const target = join(dirname(file), name);
      if (target.startsWith('src/')) files.add(target);
    }
  for (const [at, line] of code.split('\n').entries())
    for (const [named] of line.matchAll(ADVICE)) {
      console.error(
        `${file}:${at + 1} names "${named}": give a diagnostic, and put the remedy into src/cli/remedies.ts`,
      );
      process.exitCode = 1;
    }
}
