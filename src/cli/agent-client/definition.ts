import { Command } from 'commander';
import type { DstackClient } from '../../../sdk/typescript/src/index.ts';
import type { CommandResult } from '../command-result.ts';
import type { KeyOptions } from './key.ts';
import { endpointOption, epochArgument, once } from '../option-values.ts';
import { printOnTerminal, terminalIo } from '../terminal-io.ts';

interface AgentOptions {
  /** Unix socket or URL; missing for the usual socket. */
  readonly endpoint?: string;
  readonly json: boolean;
}

const EXIT_STATUS = '\nExit status: 0 done, 1 refused, 2 used wrongly, 3 nobody answers, or not yet.';

// Commands that ask the guest agent of this machine.

export function keyCommand(): Command {
  const get = agentCommand(
    'get',
    'ask the guest agent for a key of this application, and print its 32 bytes to a file or pipe, hex to a terminal',
  )
    .argument('<name>', 'the same name gives the same key, until keys are rotated')
    .option('--hex', 'print hex to a file or pipe too, as $(…) needs it', false)
    .option('--allow-empty-name', 'accept "" as a name', false)
    .option(
      '--root-epoch <number>',
      'generation of the root keys, if not the one that the agent booted with',
      epochArgument,
    )
    .option('--app-epoch <number>', "the same for the application's keys", epochArgument)
    .action(async (name: string, options: AgentOptions & KeyOptions) => {
      const { getKey } = await import('./key.ts');
      await ask(options, () => getKey(name, options, terminalIo()));
    });
  return new Command('key').description('keys of this application').addCommand(get);
}

export function tokenCommand(): Command {
  return agentCommand('token', 'print a short-lived token with which this application logs in to Vault or a cloud')
    .requiredOption(
      '--audience <name>',
      'the name that the service expects in the token, such as sts.amazonaws.com',
      once,
    )
    .action(async (options: AgentOptions & { audience: string }) => {
      await ask(options, async (agent) => {
        const answer = await agent.getToken(options.audience);
        // The token alone, so that `$(…)` gives it.
        return { text: [answer.token], json: { ...answer } };
      });
    });
}

export function quoteCommand(): Command {
  return agentCommand(
    'quote',
    'print evidence of this machine, for `dstack verify`: bytes to a file or pipe, hex to a terminal',
  )
    .option('--report-data <hex>', "data for the hardware to sign, at most 64 bytes; never a caller's bytes", '')
    .action(async (options: AgentOptions & { reportData: string }) => {
      const { getQuote } = await import('./quote.ts');
      await ask(options, (agent) => getQuote(agent, options.reportData));
    });
}

export function infoCommand(): Command {
  return agentCommand('info', 'what the guest agent says about the application and its machine').action(
    async (options: AgentOptions) => {
      const { getInfo } = await import('./info.ts');
      await ask(options, getInfo);
    },
  );
}

export function statusCommand(): Command {
  return agentCommand('status', 'whether the guest agent serves, and renews the identity').action(
    async (options: AgentOptions) => {
      const { getStatus } = await import('./status.ts');
      await ask(options, (agent) => getStatus(agent, options.endpoint));
    },
  );
}

function agentCommand(name: string, description: string): Command {
  return new Command(name)
    .description(description)
    .addOption(endpointOption())
    .option('--json', 'print the whole answer as JSON', false)
    .addHelpText('after', EXIT_STATUS);
}

/** Runs a command that asks the guest agent of this machine, and prints its result. */
async function ask(options: AgentOptions, run: (agent: DstackClient) => Promise<CommandResult>): Promise<void> {
  const sdk = await import('../../../sdk/typescript/src/dstack-client.ts');
  await printOnTerminal(options.json, () => run(new sdk.DstackClient(options.endpoint)));
}
