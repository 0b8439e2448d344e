import { baseUrl } from '../../client/kms-call.ts';
import { readRootPin } from '../../client/root-pin.ts';
import { NO_SYS_CONFIG, type SysConfig } from '../../client/sys-config.ts';
import type { AppCompose } from '../../guest-agent/app-compose.ts';
import { kmsUrlsOf, localKeys } from '../../guest-agent/provisioning/agent-keys.ts';
import { externalAccess } from '../../guest-agent/provisioning/external-access.ts';
import { type KeySourceInputs, pinOf } from '../../guest-agent/provisioning/key-source.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { SILENT } from '../../lib/log/log.ts';
import { assertNotDebugged } from '../../verifier/config/debugging.ts';
import { trustRoots } from '../../verifier/config/trust.ts';

export interface StartInputs extends Omit<KeySourceInputs, 'compose'> {
  /** null for a file that is not at hand. */
  readonly compose: AppCompose | null;
  readonly sys: SysConfig | null;
  /** False where something else provides the keys. */
  readonly needsKeys: boolean;
}

export interface StartChecks {
  /** Each of them ends the start. `key` is the setting to blame; null if the error names it. */
  readonly refusals: { readonly key: string | null; readonly error: unknown }[];
  readonly warnings: string[];
  /** Why no KMS can match the pin. The agent starts and waits for ever. */
  pinMistake: string | null;
}

/**
 * Judges the agent's files, and changes nothing. The agent's start, `dstack config check agent` and `dstack doctor` all
 * run this, so a new reason to refuse a start belongs here.
 */
export function checkStart({ config, compose, sys, runtimeEventLog, needsKeys }: StartInputs): StartChecks {
  const found: StartChecks = { refusals: [], warnings: [], pinMistake: null };
  const step = (key: string | null, run: () => unknown): void => {
    try {
      run();
    } catch (error) {
      found.refusals.push({ key, error });
    }
  };
  if (!['development', 'fixture'].includes(config.core.platform))
    step(null, () => assertNotDebugged(config.core.rootCa, process));
  step('default.core.root_ca', () => trustRoots(config.core.rootCa, SILENT, true));
  step('external.access', () => externalAccess(config, NO_SYS_CONFIG, SILENT));
  if (compose === null || !needsKeys) return found;
  step(null, () => {
    const log = { ...SILENT, warn: (_fields: object, text: string) => void found.warnings.push(text) };
    if (localKeys({ config, compose, runtimeEventLog, log, isReadOnly: true }) !== null) return;
    found.pinMistake = pinMistake(pinOf({ config, compose }));
    if (sys !== null) found.warnings.push(...unusableKmsUrls(kmsUrlsOf({ config, sys })));
  });
  return found;
}

/** Behind upstream's boot flow, a refusal would come too late: that has opened the disk with the keys already. */
export function unpinnedKmsWarning({ core }: StartInputs['config'], compose: AppCompose): string | null {
  if (compose.keyProvider !== 'kms' || compose.keyProviderId.length > 0 || core.provisioning.keyProviderId !== '')
    return null;
  return 'no KMS is pinned, so the host chooses which one the keys come from: set key_provider_id in the compose file';
}

/** null for no pin, and for one that can be the key of a root CA. */
export function pinMistake(pin: Uint8Array | null): string | null {
  if (pin === null) return null;
  const key = tryRead(() => readRootPin(hex(pin)));
  if (!(key instanceof FormatError) && hex(key) === hex(pin)) return null;
  const likely = pin.length === 33 ? ", like a KMS's k256_pubkey," : '';
  return `key_provider_id has ${pin.length} bytes${likely} and is not the public key of a root CA, so no KMS matches it: set it to ca_pubkey of the answer to Bootstrap`;
}

/** The agent passes over an unusable address, as long as there is another. @throws ConfigError CONFIG_INVALID */
function unusableKmsUrls(urls: readonly string[]): readonly string[] {
  const mistakes = urls.flatMap((url) => {
    try {
      baseUrl(url);
      return [];
    } catch (error) {
      return [messageChain(error)];
    }
  });
  if (mistakes.length < urls.length) return mistakes;
  throw new ConfigError(
    'CONFIG_INVALID',
    `${mistakes.join('; ') || 'No KMS URLs are set'}; default.core.provisioning.kms_urls: needed, since the system configuration names no https KMS`,
  );
}
