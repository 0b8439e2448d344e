import { isLocal, type ListenerConfig } from '../../daemon/config/listener-config.ts';
import { acceptsOutdated, chosen } from '../../daemon/config/weak-choices.ts';
import type { AgentConfig } from './agent-config.ts';
import { attestsWithoutKeys, servesApplication } from './sockets-config.ts';

const isOnNetwork = (listener: ListenerConfig | null): boolean => listener !== null && !isLocal(listener.address);

/** The settings with which this agent gives up a protection. */
export function agentWeakChoices({ core, internal, internalV0, sockets }: AgentConfig): string[] {
  return chosen({
    'internal.insecure_allow_network': isOnNetwork(internal),
    'internal-v0.insecure_allow_network': isOnNetwork(internalV0),
    'sockets.insecure_allow_network': sockets.some(
      (socket) => isOnNetwork(socket) && servesApplication(socket.methods),
    ),
    'sockets.methods': sockets.some(({ unrestricted }) => attestsWithoutKeys(unrestricted)),
    'default.core.provisioning.insecure_allow_unpinned_kms': core.provisioning.insecureAllowUnpinnedKms,
    'default.core.provisioning.insecure_allow_unattested_kms': core.provisioning.insecureAllowUnattestedKms,
    'default.core.insecure_allow_external_trust_anchors': core.insecureAllowExternalTrustAnchors,
    'default.core.platform': core.platform === 'development' || core.platform === 'fixture',
    'default.core.accepted_tcb_statuses': acceptsOutdated(core.acceptedTcbStatuses),
  });
}
