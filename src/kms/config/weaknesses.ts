import { TCB_STATUSES } from '../../attestation/dcap/tcb-status.js';
import { SHARED_ENCLAVE_DEVICE_ID } from '../../attestation/evidence/legacy-device-id.js';
import { isOpenToAll } from './admin-config.js';
import { isOpenToOthers } from './chain-config.js';
import type { KmsConfig } from './kms-config.js';
import { SHARED_CHAIN_CA, sharedCa } from './shared-ca.js';
import type { Launch } from '../../daemon/config/node-options.js';
import {
  acceptsOutdated,
  assertAccepted,
  type Catalogue,
  NODE_DEBUGGING,
  type Profile,
  protects,
  trustsEverybody,
  type Weakness,
  weaknessesOf,
} from '../../daemon/config/weakness.js';
import { isLoopback, isLoopbackUrl } from '../../lib/encoding/loopback.js';

/** Characters. A random token of this length cannot be guessed, at any speed. */
export const MIN_TOKEN = 20;
const MAX_GRACE_DAYS = 90;

/** The length of a hashed token shows only when it is presented. */
export const refusesShortTokens = (profile: Profile): boolean =>
  profile.edition !== undefined && protects(profile, 'short-admin-token');

/** AMD's revocation list is needed for a release, and not only used when it is there. */
export const requiresSnpRevocationList = (profile: Profile): boolean => protects(profile, 'snp-revocation-optional');

/** The policy can raise the KMS's own SEV-SNP minimum, but not lower it. */
export const hasSnpFloor = (profile: Profile): boolean => protects(profile, 'snp-minimum-lowerable');

/** A machine on GCP gets keys only with an image whose registers are listed, so it cannot choose one that has none. */
export const requiresGcpRegisters = (profile: Profile): boolean =>
  (profile.edition ?? 1) >= 3 && protects(profile, 'unlisted-gcp-images');

export const KMS_WEAKNESSES: Catalogue<KmsConfig> = {
  'no-session-binding': {
    applies: (kms) => !kms.requireSessionBinding,
    says: "whoever steals an application's attested TLS key can fetch its keys for ever",
    remedy: 'set core.require_session_binding = true, which upstream clients cannot meet',
  },
  'unpinned-root': {
    applies: (kms) => kms.expectedRoots === null,
    says: 'a lost disk can lead to a new root, and to other keys for every application',
    remedy: 'set core.expected_root',
  },
  'open-onboard': {
    applies: ({ onboard }) => onboard.enabled && !isLoopback(onboard.address),
    says: 'while this KMS has no keys, whoever reaches Onboard can set it up',
    remedy: 'set core.onboard.address to loopback, or core.onboard.enabled = false if it has keys and no core.join',
  },
  'open-handover': {
    applies: (kms) => kms.handover === 'policy' && kms.publicHandover,
    says: 'the policy alone can have the root keys handed to another machine, at any time',
    remedy: 'set core.handover = "window", or core.onboard.public_key_handover = false',
  },
  'no-self-authorization': {
    applies: (kms) => !kms.enforceSelfAuthorization,
    says: 'this KMS serves applications whether the policy allows it or not',
    remedy: 'set core.enforce_self_authorization = true',
  },
  'unattested-certificate': {
    applies: (kms) => !kms.attestRpcCert,
    says: 'clients cannot tell this KMS from any other process',
    remedy: 'set core.attest_rpc_cert = true',
  },
  'unverified-images': {
    applies: (kms) => !kms.image.verify,
    says: 'a machine can claim any OS image, and with its own any application',
    remedy: 'set core.image.verify = true',
  },
  'unchecked-acpi-tables': {
    applies: (kms) => kms.image.insecureAnyAcpiTables.length > 0,
    says: 'hosts choose code that machines with the listed images run',
    remedy: 'empty core.image.insecure_allow_any_acpi_tables',
  },
  'any-tcb-status': {
    applies: acceptsAnyStatus,
    says: 'firmware of any age is left to the policy',
    remedy: 'list only the statuses that you need in core.appraisal.accepted_tcb_statuses',
  },
  'any-advisory': {
    applies: (kms) => kms.appraisal.acceptedAdvisoryIds === 'any',
    says: 'known vulnerabilities of the platform are left to the policy',
    remedy: 'list advisories by name in core.appraisal.accepted_advisory_ids',
  },
  'shared-enclave-device': {
    applies: (kms) => kms.appraisal.measurements.deviceId?.includes(SHARED_ENCLAVE_DEVICE_ID) === true,
    says: 'the device id that all Nitro Enclaves shared before upstream dstack 0.6 allows any parent instance',
    remedy: 'list SHA-256(PCR4) of each in core.appraisal.measurements.device_id',
  },
  'simulated-evidence': {
    applies: trustsSimulatedHardware,
    says: 'evidence need not come from hardware',
    remedy: 'remove core.attestation.insecure_allow_external_trust_anchors and core.evidence.source = "development"',
  },
  'snp-no-minimum': {
    applies: (kms) => kms.sevSnpKeyRelease && kms.attestation.sevSnpTcbRequirements === null,
    says: 'SEV-SNP firmware of any age is accepted, unless the policy has a minimum',
    remedy: 'set core.attestation.sev_snp_tcb_requirements_file',
  },
  'snp-minimum-void': {
    applies: (kms) => kms.sevSnpKeyRelease && kms.appraisal.acceptedTcbStatuses.includes('OutOfDate'),
    says: 'SEV-SNP firmware however far below the minimum is left to the policy',
    remedy: 'take OutOfDate out of core.appraisal.accepted_tcb_statuses, and give Intel machines a tcb_grace_period',
  },
  'snp-minimum-lowerable': {
    applies: (kms) =>
      kms.sevSnpKeyRelease && kms.attestation.sevSnpTcbRequirements !== null && !hasSnpFloor(kms.profile),
    says: "a lower SEV-SNP minimum in the policy replaces this KMS's own",
    remedy: 'set core.profile = "strict-2", under which the higher one holds',
  },
  'snp-revocation-optional': {
    applies: (kms) => kms.sevSnpKeyRelease && !requiresSnpRevocationList(kms.profile),
    says: "whoever withholds AMD's revocation list skips that check",
    remedy: 'set core.profile = "strict-2", under which SEV-SNP machines wait for the list',
  },
  'nitro-tpm': {
    applies: (kms) => kms.nitroTpmKeyRelease,
    says: "every application that allows such an image gets its keys on EC2 instances, whose memory AWS's hypervisor can read",
    remedy: 'set core.aws_nitro_tpm_key_release = false',
  },
  'development-policy': {
    applies: (kms) => kms.authApi.type === 'dev',
    says: 'every genuine caller gets keys',
    remedy: 'set another core.auth_api.type',
  },
  'plain-http-policy': {
    applies: ({ authApi: api }) =>
      (api.type === 'webhook' ? [api.url] : api.type === 'chain' ? api.rpcUrls : []).some(isOpenToOthers),
    says: 'the policy is asked over plain http, so whoever is on the path can forge its answers',
    remedy: 'use https in core.auth_api',
  },
  'single-chain-endpoint': {
    applies: ({ authApi: api }) => api.type === 'chain' && api.quorum === 1,
    says: 'one provider alone decides who gets keys',
    remedy: 'list three independent ones in core.auth_api.chain.rpc_urls',
  },
  'open-admin': {
    applies: ({ admin: { tcp } }) => tcp !== null && isOpenToAll(tcp),
    says: 'whoever reaches the admin port is an administrator',
    remedy: 'set core.admin.auth_token_hash in place of core.admin.insecure_no_auth',
  },
  'plain-http-admin': {
    applies: ({ admin: { tcp } }) => tcp !== null && tcp.tls === null && !isLoopback(tcp.address),
    says: 'credentials for the admin port cross the network in clear',
    remedy: 'set core.admin.tls, or core.admin.address to loopback',
  },
  'short-admin-token': {
    applies: ({ admin: { tcp } }) => (tcp?.token?.length ?? MIN_TOKEN) < MIN_TOKEN,
    says: 'the admin token can be guessed',
    remedy: `use ${MIN_TOKEN} random characters or more, as from \`openssl rand -hex 32\``,
  },
  'second-admin-token': {
    applies: ({ admin: { tcp } }) => tcp !== null && tcp.token !== null && tcp.tokenHash !== null,
    says: 'another token opens the admin port beside that of core.admin.auth_token_hash',
    remedy: 'remove core.admin.auth_token, and start the KMS without DSTACK_KMS_ADMIN_TOKEN and ADMIN_API_TOKEN',
  },
  'any-proxy': {
    applies: ({ rpc, onboard, admin }) => [rpc, onboard.enabled ? onboard : null, admin.tcp].some(trustsEverybody),
    says: 'any client chooses its address in the audit log, and its share of the limits',
    remedy: "list only your proxies in the listener's trusted_proxies",
  },
  'unreserved-names': {
    applies: (kms) => kms.reservedNames.length === 0,
    says: 'an application can get a certificate for the name of another replica',
    remedy: 'list the names of all replicas in core.reserved_names',
  },
  'unwatched-audit-log': {
    applies: (kms) => kms.audit.peers.length === 0,
    says: "this KMS would not notice if another replica's audit log were cut or replaced",
    remedy: 'list the other replicas in core.audit.peers',
  },
  'unsynced-audit-log': {
    applies: (kms) => kms.audit.directory === '',
    says: 'a key can leave before its record is on any disk',
    remedy: 'give core.audit.directory a folder',
  },
  'no-collateral-cache': {
    applies: ({ attestation }) => attestation.collateralFile === null && attestation.collateralCache.directory === null,
    says: "after a restart during a vendor's outage, this KMS can verify no machine",
    remedy: 'set core.attestation.collateral_cache_dir',
  },
  'separate-tls-key': {
    applies: (kms) => kms.persist && kms.keyringDir !== null,
    says: 'core.cert_dir holds the TLS key of the first root, with which a server passes for this KMS',
    remedy: 'protect that folder like core.keyring_dir, and accept this',
  },
  'outdated-tcb': {
    edition: 2,
    applies: (kms) => acceptsOutdated(kms.appraisal.acceptedTcbStatuses) && !acceptsAnyStatus(kms),
    says: 'firmware that lacks security updates is left to the policy, without a time limit',
    remedy: 'take the OutOfDate statuses out of core.appraisal.accepted_tcb_statuses, and set a tcb_grace_period',
  },
  'long-tcb-grace': {
    edition: 2,
    applies: (kms) => kms.appraisal.tcbGraceSeconds > MAX_GRACE_DAYS * 86_400,
    says: `firmware that lacks security updates is left to the policy for more than ${MAX_GRACE_DAYS} days`,
    remedy: `set core.appraisal.tcb_grace_period to ${MAX_GRACE_DAYS * 86_400} or less`,
  },
  'shared-chain-host': {
    edition: 2,
    applies: ({ authApi: api }) => api.type === 'chain' && new Set(api.rpcUrls.map(hostOf)).size < api.rpcUrls.length,
    says: 'one host has several votes on who gets keys',
    remedy: 'list each host once in core.auth_api.chain.rpc_urls',
  },
  'node-debugging': NODE_DEBUGGING,
  'gcp-vtpm': {
    edition: 3,
    applies: (kms) => kms.gcpTdxKeyRelease,
    says: "Google's vTPM can vouch for an OS image, so Google can get the keys of every application whose policy does not exclude GCP",
    remedy: 'set core.gcp_tdx_key_release = false',
  },
  'any-gcp-project': {
    edition: 3,
    applies: (kms) => kms.gcpTdxKeyRelease && kms.gcpProjects === null,
    says: 'any customer of Google Cloud who gets other code past its vTPM gets keys, unless the policy names platforms or projects',
    remedy: 'list your project numbers in core.gcp_projects, or set core.gcp_tdx_key_release = false',
  },
  'unlisted-gcp-images': {
    edition: 3,
    applies: (kms) => kms.gcpTdxKeyRelease && !(kms.image.verify && requiresGcpRegisters(kms.profile)),
    says: 'on GCP, an image without listed registers passes with any kernel command line, which can select any code',
    remedy:
      'set core.profile = "strict-4" and list each GCP image in core.image.known_measurements, or set core.gcp_tdx_key_release = false',
  },
  'unpinned-policy': {
    edition: 3,
    applies: lacksPolicyPin,
    says: "whoever gets a certificate for the policy service's name from any public CA can decide who gets keys",
    remedy: 'put the certificates of your own CA and of a spare into core.auth_api.webhook.ca',
  },
  'shared-chain-ca': {
    edition: 4,
    applies: ({ authApi: api }) => api.type === 'chain' && sharedCa(api) !== null,
    ...SHARED_CHAIN_CA,
  },
};

export function lacksPolicyPin({ authApi: api }: KmsConfig): boolean {
  if (api.type !== 'webhook' || api.ca !== undefined) return false;
  const url = new URL(api.url);
  return url.protocol === 'https:' && !isLoopbackUrl(url);
}

function acceptsAnyStatus({ appraisal }: KmsConfig): boolean {
  return TCB_STATUSES.every((one) => one === 'Revoked' || appraisal.acceptedTcbStatuses.includes(one));
}

function hostOf(text: string): string {
  const url = new URL(text);
  return isLoopbackUrl(url) ? 'localhost' : url.hostname.replace(/\.$/, '');
}

export const kmsWeaknesses = (kms: KmsConfig, launch: Launch = process): Weakness[] =>
  weaknessesOf(KMS_WEAKNESSES, kms, kms.profile, launch);

/** @throws ConfigError CONFIG_INVALID */
export function assertKmsProfile(kms: KmsConfig): void {
  assertAccepted(KMS_WEAKNESSES, kmsWeaknesses(kms), kms.profile, 'core');
}

/** True when evidence, the KMS's own or that of its callers, need not come from hardware. */
export function trustsSimulatedHardware({ attestation, evidence }: KmsConfig): boolean {
  return attestation.insecureAllowExternalTrustAnchors || evidence.source === 'development';
}
