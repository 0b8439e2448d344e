import { parseIfJson } from '../../lib/encoding/json-limits.ts';

/** Words for `key_provider_info`, JSON text of name and id; "" for none. */
export function keySource(info: string): string {
  const { name, id } = (parseIfJson(info) ?? {}) as { readonly name?: unknown; readonly id?: unknown };
  if (typeof name !== 'string' || name === 'none') return '';
  return typeof id === 'string' && id !== '' ? `${name}, whose key ends in ${id.slice(-16)}` : name;
}
