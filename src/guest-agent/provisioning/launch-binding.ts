import type { Attestation } from '../../attestation/evidence/attestation.ts';
import { gpuPolicyHash, initScriptHashes } from '../../attestation/launch/compose-digests.ts';
import { configDigestV2, type LaunchIdentity } from '../../attestation/launch/config-id.ts';
import { type MrConfig, mrConfigHostData, parseMrConfig } from '../../attestation/sev-snp/mr-config.ts';
import { parseSnpReport } from '../../attestation/sev-snp/report.ts';
import { tdReportOf } from '../../attestation/tdx/quote.ts';
import { equalBytes, isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import type { AppCompose } from '../app-compose.ts';
import { parseJsonDocument } from '../../client/json-document.ts';
import { ownAppInfo } from '../own-app-info.ts';
import type { SysConfig } from '../../client/sys-config.ts';

export interface LaunchInputs {
  readonly compose: Pick<AppCompose, 'hash' | 'keyProviderId' | 'text'>;
  readonly sys: Pick<SysConfig, 'mrConfig'>;
}

/** What this machine knows of itself. */
interface Own extends LaunchIdentity {
  readonly instanceId: Uint8Array;
  readonly composeText: string;
}

/**
 * Checks that the host launched this machine for this compose file and a KMS (notes/attestation.md section 5.5). On
 * SEV-SNP nothing else ties the file, with its pin and `allowed_envs`, to the application that the KMS sees.
 * @returns the `mr_config` that the launch has measured; null if it has measured none
 * @throws ConfigError CONFIG_INVALID; VerificationError
 */
export function checkLaunchBinding(attestation: Attestation, { compose, sys }: LaunchInputs): MrConfig | null {
  const { platform } = attestation;
  const own = (): Own => {
    const { appId, instanceId } = ownAppInfo(attestation);
    const { hash: composeHash, keyProviderId, text: composeText } = compose;
    return { appId, instanceId, composeHash, composeText, keyProvider: 'kms', keyProviderId };
  };
  if (platform.kind === 'sev-snp')
    return checkDocument(platform.mrConfig, parseSnpReport(platform.report).hostData, own());
  if (platform.kind !== 'tdx') return null;
  const { mrConfigId } = tdReportOf(platform.quote);
  // A TDX host may leave it unset: RTMR3 has the compose hash too.
  return isAllZero(mrConfigId) ? null : checkConfigId(mrConfigId, sys.mrConfig, own());
}

function checkConfigId(id: Uint8Array, document: string, own: Own): MrConfig | null {
  const [version, digest] = [id[0], id.subarray(1, 33)];
  if (version === 1) checkEqual('the compose hash in MRCONFIGID', digest, own.composeHash);
  else if (version === 2) checkEqual('the digest in MRCONFIGID', digest, configDigestV2(own));
  else if (version !== 3) throw mismatch(`MRCONFIGID has the unknown version ${version}`);
  if (!isAllZero(id.subarray(33))) throw mismatch('MRCONFIGID has unknown bytes after its digest');
  return version === 3 ? checkDocument(document, digest, own) : null;
}

function checkDocument(document: string, measured: Uint8Array, own: Own): MrConfig {
  if (!equalBytes(mrConfigHostData(document), measured))
    throw mismatch('mr_config of the system configuration is missing, or not the measured one');
  const config = parseMrConfig(document);
  const { composeHash, keyProvider, keyProviderId, appId } = config;
  checkEqual('compose_hash of mr_config', composeHash, own.composeHash);
  if (keyProvider !== own.keyProvider) throw mismatch(`key_provider of mr_config is ${keyProvider}, not kms`);
  if (keyProviderId.length > 0) checkEqual('key_provider_id of mr_config', keyProviderId, own.keyProviderId);
  if (appId.length > 0) checkEqual('app_id of mr_config', appId, own.appId);
  checkOptionalParts(config, own);
  return config;
}

/** On SEV-SNP a verifier reads these in the document, so each one that is there must be true. */
function checkOptionalParts(config: ReturnType<typeof parseMrConfig>, own: Own): void {
  const compose = parseJsonDocument(own.composeText || '{}', 'app compose');
  if (config.instanceId.length > 0) {
    const instanceId = compose.boolean('no_instance_id', false) ? new Uint8Array() : own.instanceId;
    checkEqual('instance_id of mr_config', config.instanceId, instanceId);
  }
  if (config.gpuPolicyHash.length > 0)
    checkEqual('gpu_policy_hash of mr_config', config.gpuPolicyHash, gpuPolicyHash(compose));
  if (config.initScriptHashes !== null)
    checkEqual(
      'init_script_hashes of mr_config',
      Buffer.concat(config.initScriptHashes),
      Buffer.concat(initScriptHashes(compose)),
    );
}

function checkEqual(what: string, found: Uint8Array, wanted: Uint8Array): void {
  if (!equalBytes(found, wanted)) throw mismatch(`${what} is ${hex(found) || 'empty'}, not ${hex(wanted) || 'empty'}`);
}

function mismatch(detail: string): ConfigError {
  return new ConfigError('CONFIG_INVALID', `this machine was not launched for this compose file: ${detail}`);
}
