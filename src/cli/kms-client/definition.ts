import { Command, InvalidArgumentError, Option } from 'commander';
import { several } from '../option-values.ts';
import type { KmsOptions } from './kms-options.ts';
import { printOnTerminal, terminalIo } from '../terminal-io.ts';

// Commands that ask a KMS, in a TEE without a guest agent.

const MORE_HELP = `
The KMS must prove itself: its root is the one named, its certificate has evidence of its TEE.
HTTPS_PROXY may name the way there, such as vsock://3:3128 in a Nitro Enclave.

The evidence of this machine names the OS image that .sys-config.json names, in
$DSTACK_HOST_SHARED_DIR or /dstack/.host-shared. Without a TEE, run this in a shell of \`dstack dev\`,
where it prints the command to use.

Exit status: 0 done, 1 refused, 2 used wrongly, 3 nobody answers.`;

export function getKeysCommand(): Command {
  return clientCommand('get-keys', 'print all keys of this application, as JSON')
    .option('-o, --output <file>', 'write them to a file that only its owner can read')
    .option(
      '--show-mrs <eif>',
      'ask no KMS, but print what to register for this image of an enclave, as JSON',
      imageFile,
    )
    .action(async ({ showMrs, ...options }: KmsOptions & { readonly output?: string; readonly showMrs?: string }) => {
      if (showMrs !== undefined)
        return printOnTerminal(true, async () => (await import('../image/enclave.ts')).measureEnclave(showMrs));
      const { getAppKeys } = await import('./app-keys.ts');
      process.exitCode = await getAppKeys(options, terminalIo());
    });
}

export function getKeyCommand(): Command {
  return clientCommand(
    'get-key',
    'ask a KMS directly for a key of this application, and print its 32 bytes to a file or pipe, hex to a terminal',
  )
    .argument('<name>', 'the same name gives the same key, until keys are rotated')
    .option('--json', 'print it as JSON', false)
    .action(async (name: string, options: KmsOptions & { readonly json: boolean }) => {
      const { getKeyFromKms } = await import('./key.ts');
      process.exitCode = await getKeyFromKms(name, options, terminalIo());
    });
}

/** Scripts of the dstack-cloud guides have a flag of this name that takes no file. */
function imageFile(path: string): string {
  if (path.startsWith('--'))
    throw new InvalidArgumentError('It must be the file that `nitro-cli build-enclave` wrote.');
  return path;
}

function clientCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .option('-k, --kms-url <url>', 'KMS to ask; the next one, if repeated, when it cannot answer', several, [])
    .option('--root-ca <file>', 'CA certificate of the KMS, or its `ca_pubkey` in hex')
    .option('--app-id <hex>', 'the application that a Nitro Enclave states to be')
    .option('--launch-ticket <file>', 'file with the ticket that the policy of the KMS asks for')
    .option('--root-epoch <number>', 'generation of the root keys, if not the current one')
    .option('--app-epoch <number>', "generation of the application's keys, if not the current one")
    .option('--sys-config <file>', "the host's .sys-config.json, if it is not in the usual place")
    .addOption(
      new Option(
        '--agent <socket>',
        'get evidence and the proof key from this guest agent; needed on a machine that has booted',
      ).conflicts('sysConfig'),
    )
    .option('--collateral <file>', 'verify the KMS with this collateral, without asking the vendors')
    .option('--insecure-tdx-root <file>', "trust this root in place of Intel's, for a simulated KMS")
    .option('--insecure-allow-unpinned-kms', 'take keys from any KMS, which then knows them', false)
    .option('--insecure-allow-unattested-kms', 'accept a KMS without evidence of its TEE', false)
    .addHelpText('after', MORE_HELP);
}
