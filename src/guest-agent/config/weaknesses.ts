import type { AgentConfig } from './agent-config.js';
import type { BindAddress } from '../../daemon/config/listener-config.js';
import type { Launch } from '../../daemon/config/node-options.js';
import {
  acceptsOutdated,
  assertAccepted,
  type Catalogue,
  NODE_DEBUGGING,
  trustsEverybody,
  type Weakness,
  weaknessesOf,
} from '../../daemon/config/weakness.js';
import { isLoopback } from '../../lib/encoding/loopback.js';

/** The agent's configuration, and what the measured compose file says of its keys; null where that file is not at hand. */
interface Agent {
  readonly config: AgentConfig;
  readonly compose: { readonly keyProvider: string; readonly keyProviderId: Uint8Array } | null;
}

const mayUseKms = ({ compose }: Agent): boolean => (compose?.keyProvider ?? 'kms') === 'kms';

const isLocal = (address: BindAddress): boolean =>
  address.kind === 'unix' || (address.kind === 'tcp' && isLoopback(address.host));

export const AGENT_WEAKNESSES: Catalogue<Agent> = {
  'no-session-binding': {
    applies: (agent) => mayUseKms(agent) && !agent.config.core.provisioning.bindSession,
    says: "whoever steals the KMS's TLS key passes for the KMS",
    remedy: 'set default.core.provisioning.bind_session = true, which a KMS of upstream cannot meet',
  },
  'unpinned-kms': {
    applies: ({ config: { core }, compose }) =>
      core.provisioning.keyProviderId === '' &&
      (compose === null
        ? core.provisioning.insecureAllowUnpinnedKms
        : compose.keyProvider === 'kms' && compose.keyProviderId.length === 0),
    says: 'no KMS is pinned: the host chooses which one the keys come from, and with one of its own it knows them all',
    remedy: 'set key_provider_id in the compose file, or in default.core.provisioning',
  },
  'unattested-kms': {
    applies: (agent) => mayUseKms(agent) && agent.config.core.provisioning.insecureAllowUnattestedKms,
    says: 'the KMS need not run in a TEE',
    remedy: 'remove default.core.provisioning.insecure_allow_unattested_kms',
  },
  'simulated-evidence': {
    applies: ({ config: { core } }) =>
      core.insecureAllowExternalTrustAnchors || core.platform === 'development' || core.platform === 'fixture',
    says: 'evidence need not come from hardware',
    remedy: 'remove default.core.insecure_allow_external_trust_anchors and the simulated default.core.platform',
  },
  'any-proxy': {
    applies: ({ config }) => trustsEverybody(config.external),
    says: 'any client chooses its address in the log, and its share of the limits',
    remedy: 'list only your proxies in external.trusted_proxies',
  },
  'open-key-socket': {
    applies: ({ config: { internal, internalV0, sockets } }) =>
      [internal, internalV0, ...sockets].some((listener) => listener !== null && !isLocal(listener.address)),
    says: "whoever reaches the agent over the network or from the host gets the application's keys",
    remedy: 'give internal, internal-v0 and sockets a unix or loopback address',
  },
  'outdated-tcb': {
    edition: 2,
    applies: (agent) => mayUseKms(agent) && acceptsOutdated(agent.config.core.acceptedTcbStatuses),
    says: 'the KMS may run on firmware that lacks security updates',
    remedy: 'take the OutOfDate statuses out of default.core.accepted_tcb_statuses',
  },
  'raw-evidence-socket': {
    edition: 2,
    applies: ({ config }) =>
      config.sockets.some(
        ({ unrestricted }) =>
          !unrestricted.has('GetKey') &&
          ['GetQuote', 'Attest', 'GetAttestation'].some((name) => unrestricted.has(name)),
      ),
    says: "a container without keys chooses what this machine vouches for, and beside a KMS can pass its own root off as that KMS's",
    remedy: 'give that entry of sockets the group challenge in place of evidence and its methods',
  },
  'node-debugging': NODE_DEBUGGING,
};

export function agentWeaknesses(config: AgentConfig, compose: Agent['compose'], launch: Launch = process): Weakness[] {
  return weaknessesOf(AGENT_WEAKNESSES, { config, compose }, config.core.profile, launch);
}

/** @throws ConfigError CONFIG_INVALID */
export function assertAgentProfile(config: AgentConfig, compose: Agent['compose']): void {
  assertAccepted(AGENT_WEAKNESSES, agentWeaknesses(config, compose), config.core.profile, 'default.core');
}
