import { existsSync } from 'node:fs';
import type { BootEventName } from '../../attestation/event-log/boot-event-names.ts';
import { MAX_LOG_CHARS } from '../../attestation/event-log/limits.ts';
import { parseRuntimeLog } from '../../attestation/event-log/runtime-log.ts';
import { isKnownProvider } from '../../attestation/key-providers.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import { readConfiguredFile } from '../../lib/config/load-file.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { type AppKeys, keyProviderId, keyProviderName } from '../../client/app-keys.ts';
import type { AppCompose } from '../app-compose.ts';

export interface KeySourceInputs {
  readonly config: AgentConfig;
  readonly compose: AppCompose;
  /** Event log of the boot flow of dstack images. */
  readonly runtimeEventLog: string;
}

/**
 * Decides where the keys come from. Only the compose file counts, because it is measured; nothing the host writes does
 * (docs/design/guest-agent.md).
 * @throws ConfigError CONFIG_INVALID when the agent's configuration contradicts the compose file
 */
export function keySource(inputs: KeySourceInputs): 'file' | 'kms' {
  const { compose, config, runtimeEventLog } = inputs;
  const { keysFile, provisioning } = config.core;
  if (compose.keyProvider !== 'kms') {
    if (provisioning.source === 'kms')
      throw invalid(`default.core.provisioning.source is "kms", but ${providerOf(compose)}`);
    if (!existsSync(keysFile))
      throw new ConfigError(
        'CONFIG_UNREADABLE',
        `${keysFile} does not exist, and ${providerOf(compose)}: only with "kms" does this agent get keys itself`,
      );
    return 'file';
  }
  // A KMS gives the keys of its current epochs, which need not be those that the other agent has from the boot.
  if (config.core.platform === 'agent') return 'file';
  if (provisioning.source !== 'auto') return provisioning.source;
  if (bootFlowWroteKeys(runtimeEventLog)) return 'file';
  // A keys file is used if this agent wrote it, or if no KMS is pinned: machines always served from such a file must
  // keep working.
  const trusted = provisioning.writeKeysFile || pinOf(inputs) === null;
  return trusted && existsSync(keysFile) ? 'file' : 'kms';
}

/** A keys file that outlives an upgrade may hold compromised keys, so the new version asks the KMS. */
export function isOfAnotherVersion({ composeHash }: AppKeys, { compose, config }: KeySourceInputs): boolean {
  const { platform, provisioning } = config.core;
  const mayAsk = compose.keyProvider === 'kms' && provisioning.source === 'auto' && platform !== 'agent';
  return mayAsk && composeHash !== undefined && !Buffer.from(composeHash).equals(compose.hash);
}

/**
 * The pinned key provider: SubjectPublicKeyInfo (DER) of the KMS root, or the enclave measurement of a local provider.
 * null without a pin.
 * @throws ConfigError CONFIG_INVALID when compose file and configuration name different ones
 */
export function pinOf({ config, compose }: Pick<KeySourceInputs, 'config' | 'compose'>): Uint8Array | null {
  const configured = Buffer.from(config.core.provisioning.keyProviderId, 'hex');
  const measured = compose.keyProviderId;
  if (configured.length === 0) return measured.length === 0 ? null : measured;
  if (measured.length > 0 && !configured.equals(measured))
    throw invalid('default.core.provisioning.key_provider_id and key_provider_id of the compose file are different');
  return configured;
}

/**
 * Rejects a keys file whose provider differs from the one in the compose file. This catches a configuration error, not
 * a forgery: the file itself states its provider.
 * @throws ConfigError CONFIG_INVALID
 */
export function checkProvider({ keyProvider }: AppKeys, inputs: Pick<KeySourceInputs, 'config' | 'compose'>): void {
  const { compose } = inputs;
  // The agent knows neither the tag nor the id of such a provider. The boot flow that wrote the file has checked the pin.
  if (keyProvider.kind === 'other' && !isKnownProvider(compose.keyProvider)) return;
  if (keyProvider.kind !== compose.keyProvider)
    throw invalid(`the keys file is of key provider "${keyProviderName(keyProvider)}", but ${providerOf(compose)}`);
  const [pin, id] = [pinOf(inputs), Buffer.from(keyProviderId(keyProvider))];
  if (pin !== null && !id.equals(pin))
    throw invalid(`Unexpected key provider id: ${id.toString('hex')}, expected: ${hex(pin)}`);
}

/**
 * Rejects a compose file that is not the measured one: whoever replaces it could choose where the keys come from. Only
 * the event log records the measurement. Without a log there is nothing to check, and evidence names no compose file
 * either.
 * @throws ConfigError CONFIG_INVALID
 */
export function checkMeasured({ config, compose, runtimeEventLog }: KeySourceInputs): void {
  const line = bootLog(runtimeEventLog)
    .split('\n')
    .find((one) => /"event"\s*:\s*"compose-hash"/.test(one));
  const [measured] = parseRuntimeLog(line ?? '');
  if (measured === undefined || Buffer.from(measured.payload).equals(compose.hash)) return;
  throw invalid(
    `${config.core.composeFile} is not the compose file this machine was measured with: its SHA-256 is ${hex(compose.hash)}, not ${hex(measured.payload)}`,
  );
}

/**
 * True when the boot flow of a dstack image prepared this machine: it logs `storage-fs` after writing the keys file
 * (notes/guest-agent.md section 13, step 7). Searched as text, so that a malformed line elsewhere does not cost the
 * application its keys.
 */
export function bootFlowWroteKeys(log: string): boolean {
  return hasEvent(log, 'storage-fs');
}

/** True if the log names an application, and lacks the event that ends its boot. */
export function isStillBooting(log: string): boolean {
  return hasEvent(log, 'app-id') && !hasEvent(log, 'system-ready');
}

export function hasEvent(log: string, name: BootEventName): boolean {
  return new RegExp(String.raw`"event"\s*:\s*"${name}"`).test(bootLog(log));
}

function bootLog(path: string): string {
  return existsSync(path) ? readConfiguredFile(path, MAX_LOG_CHARS).toString('utf8') : '';
}

function providerOf({ keyProvider }: AppCompose): string {
  return `key_provider of the compose file is "${keyProvider}"`;
}

function invalid(message: string): ConfigError {
  return new ConfigError('CONFIG_INVALID', message);
}
