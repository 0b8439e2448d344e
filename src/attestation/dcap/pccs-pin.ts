import { FormatError } from '../../lib/errors/format-error.ts';

/**
 * The pin in the address of a PCCS, `https://host:8081#sha256=<fingerprint>`: the SHA-256 of its TLS certificate in
 * lower-case hex, or null. A part of the address applies to no other, and goes wherever addresses can be given.
 * @throws FormatError for any other fragment, which would otherwise leave the address unpinned
 */
export function pccsPin(url: string): string | null {
  const at = url.indexOf('#');
  if (at < 0) return null;
  const [, digits] = /^#sha256=([0-9a-f]{64})$/i.exec(url.slice(at).replaceAll(':', '').trimEnd()) ?? [];
  if (digits === undefined)
    throw new FormatError('may end only in #sha256= and the 64 hex digits of the fingerprint of its certificate');
  if (!/^\s*https:/i.test(url)) throw new FormatError('must be an https URL to pin a certificate');
  return digits.toLowerCase();
}
