import type { Agent } from './ask-agent.js';
import type { CommandResult } from '../command-result.js';

/** `dstack token`: the token alone, so that `$(…)` gives it. */
export async function getToken(agent: Agent, audience: string): Promise<CommandResult> {
  const answer = await agent.getToken(audience);
  return { text: [answer.token], json: answer };
}
