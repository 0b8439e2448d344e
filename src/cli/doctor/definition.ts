import { Command, Option } from 'commander';
import { addCollateralServices } from '../shared-options.ts';
import { endpointOption, several } from '../option-values.ts';
import type { DoctorOptions } from './settings.ts';

const MORE_HELP = `
What no option names is taken from \`dstack dev\` in its shell, and else from the agent's configuration.
It changes nothing and fetches no key.

Exit status: 0 no failure in what was tried, 1 something is wrong, 2 used wrongly,
3 the first thing to mend does not answer or is not ready.`;

export function doctorCommand(): Command {
  const command = new Command('doctor')
    .summary('what works on this machine, and what to mend first')
    .description('Try devices, guest agent, evidence, collateral, clock and KMS, and name the first thing to mend.')
    .option('--report <file>', 'also write evidence, collateral and results to this file, without secrets')
    .addOption(endpointOption())
    .option('-c, --config <file>', 'as for `dstack agent`')
    .addOption(new Option('--dev', 'examine your `dstack dev`, and trust its simulated hardware').conflicts('config'))
    .option('-k, --kms-url <url>', 'KMS to try; may be repeated', several, [])
    .option('--root-ca <file>', 'CA certificate of the KMS, or its `ca_pubkey` in hex')
    .option('--root <file>', "trust anchor, PEM or DER, instead of the vendor's; may be repeated", several, [])
    .addOption(
      new Option(
        '--collateral <path>',
        "the vendors' data: a file or cache directory of `dstack collateral fetch`",
      ).conflicts(['pccs', 'amdKds', 'certificateHost']),
    );
  return addCollateralServices(command)
    .option('--json', 'print the result as JSON', false)
    .addHelpText('after', MORE_HELP)
    .action(async (options: DoctorOptions & { readonly json: boolean }) => {
      const [{ runCommand }, { runDoctor }] = await Promise.all([import('../run-command.ts'), import('./command.ts')]);
      await runCommand(options.json, (io) => runDoctor(options, { io, environment: process.env }));
      // A device or service that outlasted its time limit must not keep the process.
      process.stdout.write('', () => process.exit());
    });
}
