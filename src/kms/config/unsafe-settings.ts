// The settings of the KMS that are refused together, since they would give keys away or trap the root.
import { isLoopback, isLoopbackUrl } from '../../lib/encoding/loopback.ts';
import { replacesRoots, type RootFiles } from '../../verifier/config/root-ca-config.ts';
import { type AdminConfig, isOpenToAll, MIN_TOKEN } from './admin-config.ts';
import type { AuthApiConfig } from './auth-api-config.ts';

/**
 * When root keys may leave for another KMS that the policy lists. `window`: only while an administrator has opened the
 * window. `off`: never.
 */
export type HandoverMode = 'window' | 'insecure-always' | 'off';

interface Settings {
  readonly admin: AdminConfig;
  readonly attestation: { readonly rootCa: RootFiles };
  readonly attestRpcCert: boolean;
  readonly authApi: AuthApiConfig;
  readonly handover: HandoverMode;
  readonly image: { readonly verify: boolean };
  readonly nitroTpmKeyRelease: boolean;
}

const NEEDS_SIMULATED_ROOTS = 'needs simulated roots in core.attestation.root_ca';

/** Each problem as `key: cause and step`. */
export function unsafeSettings(config: Settings): string[] {
  return [...policyProblems(config), ...adminProblems(config), ...realHardwareProblems(config)];
}

function* policyProblems(config: Settings): Iterable<string> {
  const { authApi: api } = config;
  if (api.type === 'dev' && servesRealMachines(config))
    yield 'core.auth_api.type: "dev" would give keys to every real machine there is: choose another policy, or replace core.attestation.root_ca.tdx and .aws_nitro_enclave, and the root of each platform whose key release is on';
  if (api.type !== 'webhook') return;
  const url = new URL(api.url);
  if (isLoopbackUrl(url)) return;
  if (url.protocol === 'http:' && !api.insecureAllowHttp)
    yield 'core.auth_api.webhook.url: is plain http beyond loopback, so whoever is on the path decides who gets keys: use https with core.auth_api.webhook.ca, or set core.auth_api.insecure_allow_http = true';
  if (url.protocol === 'https:' && api.ca === undefined && !api.insecureAllowPublicCas)
    yield "core.auth_api.webhook.ca: is missing, so any public CA could vouch for the policy service: give the certificate of that service's CA, or set core.auth_api.insecure_allow_public_cas = true";
}

/** GCP machines also need the TDX root, and AMD's built-in roots are not trusted under the development policy. */
function servesRealMachines({ attestation: { rootCa }, nitroTpmKeyRelease }: Settings): boolean {
  return rootCa.tdx === null || rootCa.awsNitroEnclave === null || (nitroTpmKeyRelease && rootCa.awsNitroTpm === null);
}

function* adminProblems({ admin: { tcp } }: Settings): Iterable<string> {
  if (tcp === null) return;
  if (tcp.token !== null && tcp.tokenHash !== null)
    yield 'core.admin.auth_token: would open the admin port beside core.admin.auth_token_hash: keep one';
  if (tcp.token !== null && tcp.token.length < MIN_TOKEN)
    yield `core.admin.auth_token: the admin token can be guessed: use ${MIN_TOKEN} random characters or more, as from \`openssl rand -hex 32\``;
  if (isLoopback(tcp.address)) return;
  if (isOpenToAll(tcp))
    yield 'core.admin.insecure_no_auth: works only on loopback: set core.admin.auth_token_hash in its place';
  if (tcp.tls === null)
    yield 'core.admin.tls: is missing, so credentials would cross the network in clear: set it to {}, or core.admin.address to loopback';
}

function* realHardwareProblems(config: Settings): Iterable<string> {
  if (replacesRoots(config.attestation.rootCa)) return;
  if (!config.attestRpcCert)
    yield `core.attest_rpc_cert: with false, clients cannot tell this KMS from any other process, which ${NEEDS_SIMULATED_ROOTS}: remove it`;
  if (!config.image.verify)
    yield `core.image.verify: with false, a machine can claim any OS image and any application, which ${NEEDS_SIMULATED_ROOTS}: remove it`;
  const { tcp } = config.admin;
  if (config.handover === 'window' && (tcp === null || isOpenToAll(tcp)))
    yield 'core.admin.auth_token_hash: is missing, so nobody could open the window in which another KMS gets the root keys: set it to the SHA-256 of a token from `openssl rand -hex 32`, or choose another core.handover';
}
