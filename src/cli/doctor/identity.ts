import { askIdentity, isRefusal } from '../agent-client/ask-identity.ts';
import type { AgentState } from './agent.ts';
import { failure, type Finding, notChecked } from './finding.ts';
import type { Settings } from './settings.ts';

/** Checks that the agent has an SVID, and renews it. */
export async function tryIdentity({ client }: AgentState, { endpoint }: Settings, timeoutMs: number): Promise<Finding> {
  if (client === null) return notChecked('identity', 'no agent serves');
  const { svid, failure: error, says } = await askIdentity(endpoint, { timeoutMs });
  if (error === null) return svid === null ? notChecked('identity', says) : { subject: 'identity', status: 'ok', says };
  const remedy = isRefusal(error)
    ? 'The KMS refuses this application. Unless it was revoked on purpose, `dstack kms refused --config <its configuration>` there shows what to allow.'
    : "Bring a KMS back within the agent's reach, and read the agent's log. The agent asks again at least once a minute.";
  return failure('identity', error, remedy, says);
}
