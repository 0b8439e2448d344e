// Stands in for `gcloud`, and with the first argument `gsutil` for that. The test reads gcloud's command line.
import { readFileSync } from 'node:fs';
import { ask, main } from './control.ts';

const [program, ...words] = process.argv.slice(2);

function gsutil([verb, ...operands]: readonly string[]): Promise<void> {
  const [first = '', second] = operands;
  const isPlain = operands.every((word) => !word.startsWith('-'));
  if (isPlain && verb === 'cp' && operands.length === 2) return ask('upload', second, readFileSync(first, 'base64'));
  if (isPlain && verb === 'rm' && operands.length === 1) return ask('gcloud', 'storage', 'rm', first);
  throw new Error('this stand-in knows only `gsutil cp <file> <url>` and `gsutil rm <url>`');
}

await main(async () => {
  if (program === 'gsutil') await gsutil(words);
  else process.stdout.write(await ask<string>('gcloud', ...words));
}, 'ERROR:');
