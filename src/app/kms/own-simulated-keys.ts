import { pckChainOf } from '../../attestation/dcap/quote-signatures.ts';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import { parseQuote } from '../../attestation/tdx/quote.ts';
import { decodeAttestation } from '../../attestation/wire/decode.ts';
import { parseBootstrapInfo } from '../../kms/keys/bootstrap-info.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';

/**
 * Keeps real keys that were copied by mistake from a KMS that signs in JavaScript. It checks no signature.
 * @param own evidence of this KMS, which is simulated
 * @throws ConfigError unless the evidence in `bootstrap-info.json` names the same vendor's root
 */
export function assertOwnSimulatedKeys(bootstrapInfo: string | null, own: Attestation): void {
  const made = parseBootstrapInfo(bootstrapInfo ?? '')?.attestation;
  if (made?.length && rootOf(decodeAttestation(made)) === rootOf(own)) return;
  throw new ConfigError(
    'CONFIG_INVALID',
    'this development system did not make these root keys, and real keys need the constant-time binding of the package secp256k1',
  );
}

function rootOf({ platform }: Attestation): string | null {
  const root = platform.kind === 'tdx' ? pckChainOf(parseQuote(platform.quote)).at(-1) : undefined;
  return root === undefined ? null : hex(parseCertificate(root).spki);
}
