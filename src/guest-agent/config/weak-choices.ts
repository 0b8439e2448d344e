import { acceptsOutdated, chosen } from '../../daemon/config/weak-choices.js';
import type { AgentConfig } from './agent-config.js';

/** The settings with which this agent gives up a protection. */
export function agentWeakChoices({ core }: AgentConfig): string[] {
  return chosen({
    'default.core.provisioning.insecure_allow_unpinned_kms': core.provisioning.insecureAllowUnpinnedKms,
    'default.core.provisioning.insecure_allow_unattested_kms': core.provisioning.insecureAllowUnattestedKms,
    'default.core.insecure_allow_external_trust_anchors': core.insecureAllowExternalTrustAnchors,
    'default.core.platform': core.platform === 'development' || core.platform === 'fixture',
    'default.core.accepted_tcb_statuses': acceptsOutdated(core.acceptedTcbStatuses),
  });
}
