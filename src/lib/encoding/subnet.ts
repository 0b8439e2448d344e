import { isIP } from 'node:net';
import { FormatError } from '../errors/format-error.ts';

export interface Subnet {
  readonly address: string;
  readonly prefix: number;
}

/** An IP address, or a range in CIDR notation. @throws FormatError */
export function readSubnet(text: string): Subnet {
  const [, address = '', prefix] = /^([\da-f.:]+)(?:\/(\d{1,3}))?$/i.exec(text.trim()) ?? [];
  if (isIP(address) === 0) throw new FormatError('must be an IP address or a range, such as 10.0.0.0/24');
  const bits = isIP(address) === 4 ? 32 : 128;
  if (Number(prefix) > bits) throw new FormatError(`the prefix length must be at most ${bits}`);
  return { address, prefix: Number(prefix ?? bits) };
}
