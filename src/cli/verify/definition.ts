import { Command, Option } from 'commander';
import { PLATFORMS } from '../../attestation/tee-variant.ts';
import { addPlaceOptions, type OnlineOptions, placesOf } from '../shared-options.ts';
import { chainAddress, once, several, wholeNumber } from '../option-values.ts';
import { terminalIo } from '../terminal-io.ts';
import type { VerifyCommandOptions } from './command.ts';

/** As they come from the command line. */
interface VerifyOptions extends OnlineOptions, Partial<Omit<VerifyCommandOptions, 'online'>> {
  readonly online: boolean;
  readonly root: readonly string[];
  readonly json: boolean;
}

const MORE_HELP = `
Exit status: 0 accepted, 1 refused, 2 unreadable or used wrongly, 3 no verdict because a service does not answer.

Examples:
  dstack verify https://app.example.com --expect expect.json
  dstack verify https://app.example.com --compose app-compose.json --os-image <hash>
  dstack verify https://app.example.com --contract <address> --chain-id 8453 --app-id <address>
  dstack verify answer.json --challenge <hex> --online --expect expect.json
  dstack verify /var/run/dstack.sock --online --expect expect.json`;

export function verifyCommand(): Command {
  const command = new Command('verify')
    .summary('is it my application, on genuine hardware?')
    .description(
      'Judge evidence of a TEE: whether it is genuine, fresh, and of the application and operating system you expect. It may have any form in which the services hand it out.',
    )
    .argument('<evidence>', 'URL of an application, socket of a guest agent, file, or - for standard input')
    .optionsGroup('What you expect:')
    .option(
      '--expect <file>',
      "the owner's expect.json: compose hashes, OS images, platforms, KMS roots and GPUs",
      once,
    )
    .option('--compose <file>', 'its app-compose.json, to the byte', once)
    .option('--app-id <hex>', 'its application id; that alone proves no code', once)
    .option(
      '--os-image <hash>',
      'the OS image it runs on, or the image of a Nitro Enclave; or the folder of an OS image',
      once,
    )
    .option('--kms-root <hex>', 'ca_pubkey of its KMS, unless --compose pins that; may be repeated', several, [])
    .option('--measurement <hex>', 'its whole measurement, mr_aggregated; may be repeated', several, [])
    .option('--device <id>', 'the device id of a machine that it may run on; may be repeated', several, [])
    .option(
      '--platform <name>',
      `where it may run: ${PLATFORMS.join(', ')} (default: tdx and nitro); may be repeated`,
      several,
      [],
    )
    .option('--gcp-project <number>', 'on GCP: the project that it may run in; may be repeated', several, [])
    .option('--min-tcb-evaluation <number>', "the oldest accepted edition of Intel's ratings of firmware", once)
    .option(
      '--challenge <hex>',
      'for a saved answer of /attestation: the challenge you sent; with --gpus, 32 bytes',
      once,
    )
    .option('--report-data <hex>', 'the data it attests, zero-padded to 64 bytes', once)
    .option('--gpus <count>', 'this many NVIDIA GPUs, genuine and with firmware that NVIDIA published', once)
    .option(
      '--gpu-tolerate <what>',
      'index of a measurement that may differ, signer-on-hold, trailing-zeros or unbound; may be repeated',
      several,
      [],
    )
    .option('--accept <name>', 'a TCB status, an advisory or another finding to accept; may be repeated', several, [])
    .option('--connection', 'refuse also where the connection cannot be checked, as with plain HTTP on loopback')
    .option('--strict', 'has no effect: every verdict is strict')
    .optionsGroup('What a contract allows now, for the application of --app-id:')
    .option(
      '--contract <address>',
      'the proxy of DstackKms; demand a version, OS image and KMS root that it lists',
      chainAddress,
    )
    .option('--chain-id <n>', 'the id of its chain', wholeNumber)
    .option('--rpc-url <url>', 'an endpoint; may be repeated (default: $ETH_RPC_URL, which hides API keys)', several)
    .option('--block-tag <tag>', 'where an entry must have arrived: finalized (default), safe or latest', once)
    .optionsGroup('What to compare with:')
    .option('--collateral <path>', "the vendors' data: a file or cache directory of `dstack collateral fetch`")
    .option(
      '--known-measurements <file>',
      'launch measurements of OS images, as core.image.known_measurements of a KMS',
    )
    .option('--image-url <url>', 'where the files of OS images are, as core.image.download_url of a KMS')
    .option('--gcp-pcr0 <hex>', "firmware on GCP other than Google's; may be repeated", several, [])
    .option('--amd-cert <file>', "a VCEK or VLEK, AMD's chain or its revocation list; may be repeated", several, [])
    .option('--sev-snp-tcb-requirements <file>', 'minimum firmware of SEV-SNP machines, a JSON list by CPUID', once)
    .option('--root <file>', "trust anchor, PEM or DER, instead of the vendor's; may be repeated", several, [])
    .addOption(
      new Option('--dev', 'trust the simulated hardware of your `dstack dev`').conflicts([
        'root',
        'collateral',
        'knownMeasurements',
        'gcpPcr0',
        'online',
        'pccs',
        'amdKds',
        'certificateHost',
        'nvidiaProxy',
      ]),
    )
    .option('--at <time>', 'judge at this time instead of now: ISO 8601 (UTC by default) or unix seconds');
  // --online comes after these, so that a conflict names the option that was typed, and not the one that it implies.
  return addPlaceOptions(command)
    .option('--online', 'look up collateral, certificates and revocation lists in the network', false)
    .optionsGroup('Other:')
    .option('--json', 'print the verdict as JSON', false)
    .helpOption(true)
    .addHelpText('after', MORE_HELP)
    .action(async (file: string, options: VerifyOptions) => {
      const [{ runVerify }, { isUrl }] = await Promise.all([
        import('./command.ts'),
        import('../../attestation/verdict/judge-url.ts'),
      ]);
      // With a URL, the command uses the network anyway.
      const online = options.online || (isUrl(file) && options.collateral === undefined) ? placesOf(options) : null;
      const { collateral = null, reportData = null, at = null, root: roots, ...others } = options;
      process.exitCode = await runVerify({ ...others, file, collateral, reportData, at, roots, online }, terminalIo());
    });
}
