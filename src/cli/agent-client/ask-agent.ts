import { DstackClient } from '../../../sdk/typescript/src/index.js';
import { type CommandOutput, type CommandResult, type ExitStatus, printResult } from '../command-result.js';

/** The guest agent, as a command calls it. */
export type Agent = DstackClient;

export interface AskOptions {
  /** Unix socket or URL; undefined for the usual socket. */
  readonly endpoint: string | undefined;
  readonly json: boolean;
}

/** Runs a command that asks the guest agent of this machine, and prints its result. */
export function askAgent(
  { endpoint, json }: AskOptions,
  output: CommandOutput,
  run: (agent: Agent) => Promise<CommandResult>,
): Promise<ExitStatus> {
  return printResult(output, json, async () => run(new DstackClient(endpoint)));
}
