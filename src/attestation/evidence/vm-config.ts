import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

const HASH_BYTES = 32;
const MAX_KEPT_LENGTH = 16 * 1024;

/** One verdict reads the same configuration several times. */
let last: { readonly config: string; readonly fields: JsonFields } | undefined;

/**
 * `os_image_hash` of a VM configuration text: 32 bytes, or empty when it names none. With `unwrap`, a system
 * configuration is accepted too; its `vm_config` member is such a text (notes/attestation.md section 5).
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function osImageHashOf(config: string, { unwrap }: { readonly unwrap: boolean }): Uint8Array {
  const fields = vmConfigFields(config);
  const inner = unwrap ? fields.value('vm_config') : undefined;
  return hashField(typeof inner === 'string' ? parse(inner) : fields);
}

/**
 * The same for SEV-SNP, where the outer object has priority, and its `vm_config` member is used only if the outer
 * object names no image (notes/attestation.md section 5.4).
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function snpImageHashOf(config: string): Uint8Array {
  const fields = vmConfigFields(config);
  const inner = fields.value('vm_config');
  const isOuter = fields.has('os_image_hash') || typeof inner !== 'string';
  return hashField(isOuter ? fields : parse(inner));
}

/** The members of a VM configuration text; "" has none. @throws VerificationError VM_CONFIG_MALFORMED */
export function vmConfigFields(config: string): JsonFields {
  if (last?.config === config) return last.fields;
  const fields = parse(config === '' ? '{}' : config);
  if (config.length <= MAX_KEPT_LENGTH) last = { config, fields };
  return fields;
}

function parse(text: string): JsonFields {
  return JsonFields.parse(
    text,
    'Failed to parse vm config',
    null,
    (detail, options) => new VerificationError('VM_CONFIG_MALFORMED', detail, options),
  );
}

function hashField(fields: JsonFields): Uint8Array {
  const hash = fields.has('os_image_hash') ? fields.hex('os_image_hash', null) : new Uint8Array();
  if (hash.length !== 0 && hash.length !== HASH_BYTES)
    throw fields.refusal('os_image_hash', `has ${hash.length} bytes instead of ${HASH_BYTES}`);
  return hash;
}
