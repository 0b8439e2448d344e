// Stands in for AWS's `nitro-cli`. The laptop is the parent instance.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { Command } from 'commander';
import type { NewEnclave } from '../enclaves.ts';
import { ask, main } from './control.ts';
import { eifOf, type EnclaveImage, imageIn, measurementsOf } from './eif.ts';

interface Inspected {
  readonly RootFS: { readonly Layers: readonly string[] };
  readonly Config: Partial<Record<'Cmd' | 'Entrypoint' | 'Env', readonly string[] | null>>;
}

const docker = (...args: string[]): string => execFileSync('docker', args, { encoding: 'utf8', stdio: 'pipe' });
const print = (value: unknown): void => console.log(JSON.stringify(value, null, 2));
const printMeasurements = (image: EnclaveImage): void =>
  print({ Measurements: { HashAlgorithm: 'Sha384 { ... }', ...measurementsOf(image) } });

function build({ dockerUri, outputFile }: Record<'dockerUri' | 'outputFile', string>): void {
  const [{ RootFS, Config }] = JSON.parse(docker('image', 'inspect', dockerUri)) as [Inspected];
  const tag = `enclave-files:${createHash('sha256').update(RootFS.Layers.join()).digest('hex')}`;
  docker('tag', dockerUri, tag);
  // ENTRYPOINT counts only without a CMD.
  const image = { tag, command: Config.Cmd ?? Config.Entrypoint ?? [], environment: Config.Env ?? [] };
  writeFileSync(outputFile, eifOf(image));
  printMeasurements(image);
}

async function run(options: { eifPath: string; enclaveName?: string; debugMode?: boolean }): Promise<void> {
  const { eifPath, enclaveName: name = basename(eifPath, '.eif'), debugMode: isDebug = false } = options;
  const enclave: NewEnclave = { name, image: imageIn(readFileSync(eifPath)), isDebug };
  print(await ask('runEnclave', enclave));
}

const program = new Command('nitro-cli');
program
  .command('build-enclave')
  .requiredOption('--docker-uri <image>')
  .requiredOption('--output-file <path>')
  .action(build);
program
  .command('describe-eif')
  .requiredOption('--eif-path <path>')
  .action(({ eifPath }: { eifPath: string }) => printMeasurements(imageIn(readFileSync(eifPath))));
program
  .command('run-enclave')
  .requiredOption('--eif-path <path>')
  .requiredOption('--cpu-count <number>')
  .requiredOption('--memory <MiB>')
  .option('--enclave-name <name>')
  .option('--enclave-cid <number>')
  .option('--debug-mode')
  .action(run);
program.command('describe-enclaves').action(async () => print(await ask('describeEnclaves')));
program
  .command('terminate-enclave')
  .option('--enclave-id <id>')
  .option('--enclave-name <name>')
  .option('--all')
  .action(async ({ enclaveId, enclaveName, all }: { enclaveId?: string; enclaveName?: string; all?: boolean }) => {
    const chosen = all === true ? null : (enclaveId ?? enclaveName);
    if (chosen === undefined) throw new Error('give --enclave-id, --enclave-name or --all');
    await ask('terminateEnclave', chosen);
  });

await main(async () => void (await program.parseAsync()));
