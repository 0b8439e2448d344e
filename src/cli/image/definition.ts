import { Command, Option } from 'commander';
import type { MeasureOptions } from './measure.ts';
import { printOnTerminal } from '../terminal-io.ts';

const MORE_HELP = `
With --compose, it also prints the values of a policy: compose_hash, app_id, mr_system and
mr_aggregated. For a KMS, register those marked "running", and for others those marked "starting".
A value that the inputs do not decide is "unknown", followed by each candidate with its condition.
For an image that is newer than the tested release of upstream dstack, these values are refused
unless --events names what it measures.

On TDX, it assumes that the host has PCI hotplug off, as the VMM of upstream dstack 0.6 has by
default. The values for a host that has it on follow, as \`with_hotplug\` in the result of --json.

In the result of --json, \`known_measurements\` is what the file core.image.known_measurements of a
KMS contains, and the file for \`dstack verify --known-measurements\`.

For GCP, it checks the kernel image in disk.raw against the image hash, and prints pcr2, rtmr1 and
rtmr2. They hold for every machine type, so --cpus and --memory are not needed. Add
--platform gcp-tdx if the folder has the files of other platforms too. See
docs/guides/gcp.md#measuring-an-image-for-gcp.

For the image of a Nitro Enclave there is \`dstack get-keys --show-mrs <eif>\`.

Exit status: 0 done, 1 the image cannot be measured, or only for SEV-SNP, 2 unreadable or used
wrongly.

Examples:
  dstack image measure dstack-0.5.5 --cpus 4 --memory 8G --qemu 9.2.1 --compose app-compose.json
  dstack image measure dstack-0.6.9 --platform gcp-tdx --json`;

export function imageCommand(): Command {
  const measure = new Command('measure')
    .description('what to register for an OS image and an application on it, computed from their files')
    .argument('<folder>', 'unpacked image, with metadata.json and sha256sum.txt, or with disk.raw')
    .option('--cpus <number>', 'virtual processors')
    .option('--memory <size>', 'memory, such as 4G or 2048M')
    .option('--qemu <version>', 'version of QEMU on the host; 9.1.0 unless --vm-config has one')
    .option('--cpu-type <model>', 'model of the processors on SEV-SNP; EPYC-v4 unless --vm-config has one')
    .option(
      '--vm-config <file>',
      'JSON with fields of its VM configuration, such as num_gpus; the options above override it',
    )
    .addOption(new Option('--platform <name>', 'measure for one platform only').choices(['tdx', 'gcp-tdx', 'sev-snp']))
    .optionsGroup('An application on it:')
    .option('--compose <file>', 'its app-compose.json, to the byte')
    .option('--app-id <hex>', 'its application id, unless it is the beginning of the compose hash')
    .option('--key-provider-id <hex>', 'public key of the root of its KMS, or measurement of its local key provider')
    .option('--mr-kms <hex>', 'mr_aggregated of its KMS, which images of upstream dstack 0.5 measure')
    .option('--app-epoch <number>', 'the app epoch of its keys from a KMS; 0 unless they were rotated')
    .option('--pin-app-epoch', 'a TDX host pins that epoch, as `vmm-cli deploy --app-epoch` does')
    .option(
      '--events <names>',
      'run-time events that the image measures, separated by commas; by default by its release',
    )
    .option('--no-config-id', 'the host does not set MRCONFIGID')
    .addOption(
      new Option('--config-id-version <n>', 'the form of MRCONFIGID that the host sets')
        .choices(['1', '2', '3'])
        .conflicts('configId'),
    )
    .optionsGroup('Other:')
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', MORE_HELP)
    .action(async (folder: string, { json, ...options }: MeasureOptions & { readonly json: boolean }) => {
      const [{ measureImage }, { withProgress }] = await Promise.all([
        import('./measure.ts'),
        import('../progress.ts'),
      ]);
      await printOnTerminal(json, () => withProgress('Measuring the image', () => measureImage(folder, options)));
    });
  return new Command('image').description('OS images').addCommand(measure);
}
