import { Command, Option } from 'commander';
import { chainAddress as address, chainBytes as bytes, several, wholeNumber } from '../option-values.ts';
import { addNewKeysOptions, addRootEvidenceOptions } from '../shared-options.ts';
import { printOnTerminal } from '../terminal-io.ts';
import type { AskFolder } from './explain.ts';
import type { ChainAction, ChainOptions } from './options.ts';

const HELP = `
Nothing is sent or signed. The output is a shell script; its arguments go to Foundry's cast:
  dstack chain register -c kms.toml --os-image <hash> > send.sh && sh send.sh --rpc-url <url> --ledger

Exit status: 0 done, 1 something failed (check: or is missing or pending), 2 used wrongly, 3 the chain could not be asked or searched.`;

const hashes = (text: string, before: readonly string[] = []) => [...new Set([...before, bytes(32)(text)])];

export function chainCommand(askFolder?: AskFolder): Command {
  return new Command('chain')
    .description('the policy contracts: what is missing, and the transactions to send')
    .addCommand(
      addRootEvidenceOptions(
        withAdditions(
          subcommand(
            'check',
            'check endpoints, owners, root keys and the given entries, and list the waiting changes',
            askFolder,
          ),
        ).option(
          '--explain <file>',
          "only say what this file with a Safe's transactions would do. In a fleet's folder, also verify and name its values",
        ),
      ),
    )
    .addCommand(
      addRootEvidenceOptions(
        addNewKeysOptions(withAdditions(subcommand('register', 'print the transactions that add the missing entries')))
          .option('--activate', 'also make --root-epoch or --app-epoch the current one')
          .option('--again', 'without --safe: schedule a change again that was cancelled or revoked in the timelock'),
      ),
    )
    .addCommand(
      subcommand('revoke', 'print the transactions that remove the entries from every epoch').option(
        '--root-epoch <n>',
        'remove them only up to this retired epoch; without entries, withdraw a root that was never activated',
        wholeNumber,
      ),
    );
}

function subcommand(action: ChainAction, description: string, askFolder?: AskFolder): Command {
  return new Command(action)
    .description(description)
    .addOption(
      new Option('-c, --config <file>', 'take the chain from this KMS configuration or fleet.toml').conflicts([
        'rpcUrl',
        'contract',
        'chainId',
        'blockTag',
      ]),
    )
    .option('--rpc-url <url>', 'without --config: an endpoint; may be repeated (default: $ETH_RPC_URL)', several)
    .option('--contract <address>', 'without --config: the proxy of DstackKms', address)
    .option('--chain-id <n>', 'without --config: the id of its chain', wholeNumber)
    .option('--block-tag <tag>', 'without --config: finalized (default), safe or latest')
    .option(
      '--safe <file>',
      "also write files for Safe's Transaction Builder: <file> with -cancel, -schedule, -execute or -send",
    )
    .option('--json', 'print the result as JSON', false)
    .optionsGroup('Entries (hashes may be repeated):')
    .option('--os-image <hash>', 'an OS image, for KMSs and all applications', hashes)
    .option('--mr-aggregated <hash>', 'the measurement of a KMS, which gets the root keys', hashes)
    .option('--kms-device <hash>', 'the device id of a KMS', hashes)
    .option('--app-id <address>', 'an application: the address of its contract', address)
    .option('--compose-hash <hash>', 'a version of the application', hashes)
    .option('--device <hash>', 'a device id of the application', hashes)
    .option('--any-device', 'the permission of the application to run on any device')
    .addHelpText('after', HELP)
    .action(async (options: ChainOptions) => {
      const { runChainCommand } = await import('./command.ts');
      await printOnTerminal(options.json === true, () => runChainCommand(action, options, process.env, askFolder));
    });
}

function withAdditions(command: Command): Command {
  return command
    .option('--new-app <name>', 'create an application without a version, or print the id of the one with this name')
    .option('--app-implementation <address>', 'the code of new applications, for a DstackKms that has none', address)
    .option('--owner <address>', 'of a new application (default: the owner of DstackKms)', address)
    .option('--roots <file>', 'public root keys: the output of `dstack kms bootstrap --json`, or the answer to GetMeta')
    .option('--evidence-url <url>', 'where you publish the evidence for these root keys')
    .option('--root-epoch <n>', 'for the entries of DstackKms (default: the current one)', wholeNumber)
    .option('--app-epoch <n>', 'for the entries of the application (default: the current one)', wholeNumber);
}
