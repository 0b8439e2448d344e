import type { Agent } from './ask-agent.js';
import { hex } from '../../encoding/hex.js';
import type { CommandResult } from '../command-result.js';

/** `dstack key get`: the key of that name, as applications get it. */
export async function getKey(agent: Agent, name: string): Promise<CommandResult> {
  const key = await agent.getKey(name);
  return {
    text: [hex(key)],
    json: { key: hex(key), signature_chain: key.signature_chain.map(hex) },
    bytes: key.key,
  };
}
