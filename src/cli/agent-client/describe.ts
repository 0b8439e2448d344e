import { X509Certificate } from 'node:crypto';
import { parseIfJson } from '../../lib/encoding/json-limits.js';

/** Words for `key_provider_info`, JSON text of name and id; "" for none. */
export function keySource(info: string): string {
  const { name, id } = (parseIfJson(info) ?? {}) as { readonly name?: unknown; readonly id?: unknown };
  if (typeof name !== 'string' || name === 'none') return '';
  return typeof id === 'string' && id !== '' ? `${name}, whose key ends in ${id.slice(-16)}` : name;
}

/** When the first certificate of a PEM chain ends, ISO 8601; "" where there is none yet. */
export function certificateEnd(pem: string): string {
  if (pem === '') return '';
  return new Date(new X509Certificate(pem).validTo).toISOString().replace('.000', '');
}
