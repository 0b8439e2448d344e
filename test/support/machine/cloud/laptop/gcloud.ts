// Stands in for `gcloud`, and with the first argument `gsutil` for that. The test reads gcloud's command line.
import { readFileSync } from 'node:fs';
import type { Ending } from '../gcloud/command-line.ts';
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
  if (program === 'gsutil') return gsutil(words);
  const properties = Object.entries(process.env).filter(([name]) => name.startsWith('CLOUDSDK_'));
  const { status, stdout, stderr } = await ask<Ending>('runGcloud', words, Object.fromEntries(properties));
  process.stdout.write(stdout);
  process.stderr.write(stderr);
  process.exitCode = status;
}, 'ERROR:');
