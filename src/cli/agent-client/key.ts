import { CommandError } from '../../errors/command-error.js';
import type { Agent } from './ask-agent.js';
import { hex } from '../../encoding/hex.js';
import type { CommandResult } from '../command-result.js';

export interface KeyOptions {
  readonly hex?: boolean;
  readonly allowEmptyName?: boolean;
}

/** `dstack key get`: the key of that name, as applications get it. */
export async function getKey(agent: Agent, name: string, options: KeyOptions = {}): Promise<CommandResult> {
  if (name === '' && !options.allowEmptyName)
    throw new CommandError(
      'USAGE',
      'the name of the key is empty: is a variable not set? --allow-empty-name gives that key',
    );
  const key = await agent.getKey(name);
  return {
    text: [hex(key)],
    json: { key: hex(key), signature_chain: key.signature_chain.map(hex) },
    ...(options.hex ? {} : { bytes: key.key }),
  };
}
