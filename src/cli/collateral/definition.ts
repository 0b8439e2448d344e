import { Command } from 'commander';
import {
  addCertificateHosts,
  addPlaceOptions,
  certificateHostsOf,
  type OnlineOptions,
  placesOf,
} from '../shared-options.ts';
import { several } from '../option-values.ts';
import { terminalIo } from '../terminal-io.ts';
import type { FetchOptions } from './fetch.ts';

export function collateralCommand(): Command {
  return new Command('collateral')
    .description('what verification looks up, for sites without a network')
    .addCommand(fetchCommand())
    .addCommand(showCommand())
    .addCommand(importCommand());
}

/** As they come from the command line. */
interface FetchCommandOptions extends OnlineOptions, Partial<FetchOptions> {
  readonly tee: string;
  readonly root: readonly string[];
}

type ImportCommandOptions = Pick<FetchCommandOptions, 'root' | 'certificateHost'> & { readonly cacheDir: string };

function fetchCommand(): Command {
  return addPlaceOptions(
    subcommand('fetch', 'get what verification looks up, verify it and write it to a file or a cache directory'),
  )
    .option('--fmspc <hex>', 'kind of platform, 6 bytes')
    .option('--ca <name>', 'CA of its PCK certificate: processor or platform')
    .option('--tee <name>', 'tdx or sgx', 'tdx')
    .option('--evidence <file>', 'get what this evidence takes instead, of any platform')
    .option('--snp-product <name>', 'get the certificates of an SEV-SNP chip instead: Milan, Genoa or Turin')
    .option('--chip-id <hex>', 'CHIP_ID of its reports, 64 bytes')
    .option('--tcb <hex>', 'REPORTED_TCB of its reports, 8 bytes')
    .option('--out <file>', 'write one set of DCAP collateral, QuoteCollateralV3 JSON')
    .option('--cache-dir <dir>', 'put everything into the cache directory of a KMS or agent')
    .option('--recording <file>', 'add everything to a file of recorded HTTP answers')
    .action(async (options: FetchCommandOptions) => {
      const unnamed = { fmspc: null, ca: null, evidence: null, snpProduct: null, chipId: null, tcb: null };
      const nowhere = { out: null, cacheDir: null, recording: null };
      const given = { ...unnamed, ...nowhere, ...options, places: placesOf(options), roots: options.root };
      const { runCollateralFetch } = await import('./fetch.ts');
      process.exitCode = await runCollateralFetch(given, terminalIo());
    });
}

function showCommand(): Command {
  return subcommand('show', 'say what collateral is there, how many days it has left and whether it verifies')
    .argument('[file]', 'QuoteCollateralV3 JSON, or recorded HTTP answers')
    .option('--cache-dir <dir>', 'cache directory instead of a file')
    .action(async (file: string | undefined, { cacheDir, root: roots }: { cacheDir?: string; root: string[] }) => {
      const { runCollateralShow } = await import('./show.ts');
      process.exitCode = await runCollateralShow(
        { file: file ?? null, cacheDir: cacheDir ?? null, roots },
        terminalIo(),
      );
    });
}

function importCommand(): Command {
  return addCertificateHosts(subcommand('import', 'put what verifies from a file into a cache directory'))
    .argument('<file>', 'QuoteCollateralV3 JSON, or recorded HTTP answers')
    .requiredOption('--cache-dir <dir>', 'cache directory of a KMS or agent')
    .action(async (file: string, { cacheDir, root: roots, certificateHost }: ImportCommandOptions) => {
      const certificateHosts = certificateHostsOf(certificateHost);
      const { runCollateralImport } = await import('./import.ts');
      process.exitCode = await runCollateralImport({ file, cacheDir, roots, certificateHosts }, terminalIo());
    });
}

function subcommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .addHelpText('after', '\nExit status: 0 done, 1 refused, expired or not to be had, 2 unreadable or used wrongly.')
    .option('--root <file>', "trust anchor, PEM or DER, instead of the vendor's; may be repeated", several, []);
}
