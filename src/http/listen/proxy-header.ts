// The PROXY protocol, versions 1 and 2 (https://www.haproxy.org/download/2.6/doc/proxy-protocol.txt).
import { isIP, SocketAddress } from 'node:net';
import type { Peer } from '../caller/caller.ts';
import { mayStartWith } from './preface.ts';

const V1 = Buffer.from('PROXY ');
const V2 = Buffer.from('\r\n\r\n\0\r\nQUIT\n');
const MAX_V1 = 107;
const FIXED_V2 = 16;
/** The format allows 64 KiB of extensions. Those of HAProxy and of cloud balancers take a few hundred bytes. */
const MAX_V2 = 4096;
const LOCAL = 0x20;
const PROXY = 0x21;
/** Bytes of an address, by the octet for family and transport: TCP over IPv4 and over IPv6. */
const ADDRESS_BYTES: ReadonlyMap<number, number> = new Map([
  [0x11, 4],
  [0x21, 16],
]);

export interface ProxyHeader {
  readonly length: number;
  /** null for a connection of the proxy itself, such as a health check, or a client without a TCP address. */
  readonly client: Peer | null;
}

type Parsed = ProxyHeader | 'incomplete' | 'invalid';

/** Reads the header at the start of a connection. */
export function parseProxyHeader(bytes: Buffer): Parsed {
  if (mayStartWith(bytes, V2)) return parseV2(bytes);
  return mayStartWith(bytes, V1) ? parseV1(bytes) : 'invalid';
}

export function hasProxySignature(bytes: Buffer): boolean {
  return [V1, V2].some((signature) => bytes.length >= signature.length && mayStartWith(bytes, signature));
}

/** IPv4 clients of a dual-stack socket are shown as IPv4. */
export function ipPeer(address: string, port: number): Extract<Peer, { kind: 'tcp' }> {
  return { kind: 'tcp', address: address.replace(/^::ffff:(?=\d+\.)/, ''), port };
}

function parseV1(bytes: Buffer): Parsed {
  const end = bytes.subarray(0, MAX_V1).indexOf('\r\n');
  if (end === -1) return bytes.length < MAX_V1 ? 'incomplete' : 'invalid';
  const line = bytes.toString('latin1', V1.length, end);
  const length = end + 2;
  if (/^UNKNOWN( |$)/.test(line)) return { length, client: null };
  const [, family, source = '', destination = '', port, destinationPort] =
    /^TCP([46]) ([\dA-Fa-f.:]+) ([\dA-Fa-f.:]+) (0|[1-9]\d*) (0|[1-9]\d*)$/.exec(line) ?? [];
  const isValid =
    [source, destination].every((address) => isIP(address) === Number(family)) &&
    [port, destinationPort].every((number) => Number(number) <= 0xffff);
  return isValid ? { length, client: ipPeer(canonical(source), Number(port)) } : 'invalid';
}

function parseV2(bytes: Buffer): Parsed {
  if (bytes.length < FIXED_V2) return 'incomplete';
  const command = bytes.readUInt8(12);
  const length = FIXED_V2 + bytes.readUInt16BE(14);
  if ((command !== LOCAL && command !== PROXY) || length > MAX_V2) return 'invalid';
  if (bytes.length < length) return 'incomplete';
  if (command === LOCAL) return { length, client: null };
  const family = bytes.readUInt8(13);
  const size = ADDRESS_BYTES.get(family);
  if (size === undefined) return family >> 4 <= 3 && (family & 0xf) <= 2 ? { length, client: null } : 'invalid';
  const ports = FIXED_V2 + 2 * size;
  if (length < ports + 4) return 'invalid';
  const source = bytes.subarray(FIXED_V2, FIXED_V2 + size);
  const address = size === 4 ? source.join('.') : canonical(source.toString('hex').replace(/.{4}(?!$)/g, '$&:'));
  return { length, client: ipPeer(address, bytes.readUInt16BE(ports)) };
}

/** As a socket would report it, so that one client has one share. */
function canonical(address: string): string {
  return address.includes(':') ? new SocketAddress({ address, family: 'ipv6' }).address : address;
}
