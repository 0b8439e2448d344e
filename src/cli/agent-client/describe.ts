import { X509Certificate } from 'node:crypto';

/** Words for `key_provider_info`, JSON text of name and id; "" for none. */
export function keySource(info: string): string {
  try {
    const { name, id } = JSON.parse(info) as { readonly name?: unknown; readonly id?: unknown };
    if (typeof name !== 'string' || name === 'none') return '';
    return typeof id === 'string' && id !== '' ? `${name}, whose key ends in ${id.slice(-16)}` : name;
  } catch {
    return '';
  }
}

/** When the first certificate of a PEM chain ends, ISO 8601; "" where there is none yet. */
export function certificateEnd(pem: string): string {
  if (pem === '') return '';
  return new Date(new X509Certificate(pem).validTo).toISOString().replace('.000', '');
}
