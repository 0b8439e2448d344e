import type { AuthApiConfig } from '../../kms/config/auth-api-config.ts';
import type { KmsConfig } from '../../kms/config/kms-config.ts';
import { describeChain } from '../../kms/config/chain-config.ts';
import { kmsWeakChoices } from '../../kms/config/weak-choices.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { RootKeys } from '../../kms/keys/root-keys.ts';
import { webhookAddress } from '../../kms/policy/webhook/webhook-address.ts';
import { certificateEnd } from '../../lib/x509/certificate-end.ts';
import { locationOfKeys } from '../../kms/store/open-key-store.ts';
import type { Log } from '../../lib/log/log.ts';
import { logWeakChoices } from '../../daemon/config/weak-choices.ts';

/** Logs the kind of policy, the weak choices, and settings that have no effect. */
export function logSettings(config: KmsConfig, log: Log): void {
  const { authApi, handover, image, withoutEffect } = config;
  log.info({ policy: authApi.type }, `policy: ${placeOf(authApi)}`);
  logWeakChoices(kmsWeakChoices(config), log);
  if (handover === 'off')
    log.info({}, 'no other KMS can join this one: see core.handover and core.onboard.public_key_handover');
  for (const text of withoutEffect) log.warn({}, `without effect: ${text}`);
  if (image.verify && image.knownMeasurements === null && image.downloadUrl === null) {
    log.warn(
      {},
      'neither core.image.download_url nor .known_measurements is set: machines whose VM configuration has no measurements of their image are refused, unless core.image.cache_dir has its files',
    );
  }
}

/** Logs the root key of this KMS and the expiry of its certificates. */
export function logIdentity(
  config: KmsConfig,
  { keys, rpcCert }: { readonly keys: RootKeys; readonly rpcCert: string },
  log: Log,
): void {
  const root = hex(keys.k256.publicKey);
  const directory = locationOfKeys(config);
  const day = (pem: string): string => new Date(certificateEnd(pem) * 1000).toISOString().slice(0, 10);
  const ends = { rootCa: day(keys.rootCa.certificatePem), tempCa: day(keys.tmpCa.certificatePem), rpc: day(rpcCert) };
  log.info(
    { root, directory, ends },
    `keys of root ${root}, in ${directory}; certificates end: root CA ${ends.rootCa}, temporary CA ${ends.tempCa}, RPC ${ends.rpc}`,
  );
}

function placeOf(authApi: AuthApiConfig): string {
  switch (authApi.type) {
    case 'webhook':
      return `webhook ${webhookAddress(authApi.url).shownUrl('')}`;
    case 'chain':
      return describeChain(authApi);
    case 'file':
      return `file ${authApi.path}`;
    case 'dev':
      return 'development, everything genuine is allowed';
  }
}
