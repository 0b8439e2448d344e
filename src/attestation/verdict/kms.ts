// Checks where a machine has its keys from. A host that may choose the KMS can choose its own, and then knows every key.
import { sha256 } from '../../lib/crypto/sha256.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex, parseHex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { tryRead } from '../../lib/errors/format-error.ts';
import type { AppInfo } from '../../lib/x509/app-info-extension.ts';
import { kmsRootIn, namesKms, namesLocalProvider, unknownProviderIn, whyNoKmsRoot } from '../event-log/kms-root.ts';
import type { ExpectedBytes } from './expected-values.ts';
import type { Check } from './verdict.ts';

const name = 'kms-root';
/** The value of the check for a local key provider that nothing pins. */
export const LOCAL_PROVIDER = 'local-provider';

/**
 * The check `kms-root`, unless the machine has no KMS or the expected measurement covers its root. It is a warning if
 * nothing says which KMS or local key provider is right. For an unknown provider it is not made, and has that name.
 * @param application null unless a hardware signature covers it
 * @param composeFile the verifier's copy, if it has one
 */
export function kmsChecks(
  { kmsRoot, mrAggregated }: ExpectedBytes,
  application: AppInfo | null,
  composeFile: Uint8Array | null,
): readonly Check[] {
  const provider = application?.keyProviderInfo ?? '';
  const root = kmsRootIn(provider);
  if (kmsRoot !== null) return [root === null ? refused(null, whyNoKmsRoot(provider)) : compared(root, kmsRoot)];
  if (application === null) return [];
  const unknown = unknownProviderIn(provider);
  if (unknown !== null) return [{ name, tier: 'none', value: unknown, refusal: null }];
  const isMeasured = composeFile !== null && equalBytes(sha256(composeFile), application.composeHash);
  const pin = isMeasured ? pinIn(composeFile) : null;
  // The host runs the local provider. No option names one, so only the compose file can show that it is not pinned.
  if (namesLocalProvider(provider) && isMeasured && pin === null && mrAggregated === null)
    return [{ name, tier: 'warning', value: LOCAL_PROVIDER, refusal: null }];
  if (!namesKms(provider) || (mrAggregated !== null && root !== null)) return [];
  // SEV-SNP measures a root only if the host names one. The guest enforces the pin in any case.
  if (pin !== null) return [compared(root ?? pin, [pin])];
  return [{ name, tier: 'warning', value: root && hex(root), refusal: null }];
}

function compared(root: Uint8Array, expected: readonly Uint8Array[]): Check {
  const value = hex(root);
  if (expected.some((one) => equalBytes(one, root))) return { name, tier: 'affirming', value, refusal: null };
  return refused(value, `another KMS: its root ends in ${value.slice(-16)}`);
}

function refused(value: string | null, reason: string): Check {
  return { name, tier: 'contraindicated', value, refusal: new AppraisalError('KMS_ROOT_MISMATCH', reason) };
}

function pinIn(composeFile: Uint8Array): Uint8Array | null {
  const compose = tryRead(() => readJson(composeFile));
  const id = isJsonObject(compose) ? compose['key_provider_id'] : null;
  const pin = typeof id === 'string' ? parseHex(id) : null;
  return pin === null || pin.length === 0 ? null : pin;
}
