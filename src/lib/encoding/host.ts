import { FormatError } from '../errors/format-error.ts';

// Underscores are no part of host names, but container networks resolve names that have them.
const LABEL = /^\w([\w-]{0,61}\w)?$/;
const OCTET = /^(25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/;

/**
 * A host name or an IP address, without scheme, port or path. Returned as given, IPv6 without brackets.
 * @param portSetting where a port belongs, for the message
 * @throws FormatError
 */
export function readHost(text: string, portSetting?: string): string {
  const bare = /^\[(.*)\]$/.exec(text)?.[1] ?? text;
  if (isIpv6(bare)) return bare;
  const refusal = (detail: string): FormatError => new FormatError(`must be a host name or an IP address${detail}`);
  if (text.includes('/')) throw refusal(' alone, without scheme or path');
  if (/^(\[.*\]|[^:]*):\d+$/.test(text))
    throw refusal(portSetting === undefined ? ' alone, without port' : ` alone: the port belongs in ${portSetting}`);
  if (/\P{ASCII}/u.test(text)) throw refusal(' in ASCII; write an international name as xn--…');
  const labels = text.replace(/\.$/, '').split('.');
  const isValid = /^[\d.]+$/.test(text)
    ? labels.length === 4 && text.split('.').every((label) => OCTET.test(label))
    : text.length <= 253 && labels.every((label) => LABEL.test(label));
  if (!isValid) throw refusal('');
  return text;
}

function isIpv6(text: string): boolean {
  const address = /^([0-9a-f:.]{2,45})(%[\w.-]+)?$/i.exec(text)?.[1];
  return address !== undefined && URL.canParse(`http://[${address}]`);
}
