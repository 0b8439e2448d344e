import { execFile } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import { promisify } from 'node:util';
import type { NetworkFigures, NetworkInterface } from '../machine.ts';
import { textOf } from './system-statistics.ts';

const run = promisify(execFile);

/** The gateway's tunnel and network cards; bridges and ends of container networks are left out. */
const SHOWN = /^(dstack-wg0$|enp|eth)/;

/** Flag of a route that leads to a gateway (linux/route.h). */
const RTF_GATEWAY = 0x2;

const WG_MS = 5_000;

/** @param path where commands are searched */
export async function readNetwork(path: string | undefined): Promise<NetworkFigures> {
  const [resolv, routes, routes6, counters, wireguard] = await Promise.all([
    textOf('/etc/resolv.conf'),
    textOf('/proc/net/route'),
    textOf('/proc/net/ipv6_route'),
    textOf('/proc/net/dev'),
    readWireguard(path),
  ]);
  return {
    dnsServers: [...resolv.matchAll(/^\s*nameserver\s+(\S+)/gm)].map(([, server = '']) => server),
    gateways: [...new Set([...gateways4(routes), ...gateways6(routes6)])],
    interfaces: interfacesOf(counters),
    wireguard,
  };
}

/** Columns: interface, destination, gateway, flags. The address is a number in the byte order of the processor. */
function gateways4(table: string): string[] {
  return rows(table)
    .filter(([, , , flags = '']) => (Number.parseInt(flags, 16) & RTF_GATEWAY) !== 0)
    .map(([, , gateway = '']) => Buffer.from(gateway, 'hex').toReversed().join('.'));
}

/** Columns: destination, its length, source, its length, next hop, metric, references, uses, flags, interface. */
function gateways6(table: string): string[] {
  return rows(table)
    .filter(({ 8: flags = '' }) => (Number.parseInt(flags, 16) & RTF_GATEWAY) !== 0)
    .map(({ 4: hop = '' }) => new URL(`http://[${hop.match(/.{4}/g)?.join(':')}]`).hostname.slice(1, -1));
}

/** `name: ` and 16 counters, the first 8 of them for what was received (proc_pid_net(5)). */
function interfacesOf(table: string): NetworkInterface[] {
  const known = networkInterfaces();
  return [...table.matchAll(/^ *(\S+): *(.*)$/gm)]
    .filter(([, name = '']) => SHOWN.test(name))
    .map(([, name = '', counters = '']) => {
      const [rxBytes = 0, , rxErrors = 0, , , , , , txBytes = 0, , txErrors = 0] = counters.split(/ +/).map(Number);
      const addresses = (known[name] ?? []).map(({ address, cidr }) => ({
        address,
        prefix: Number(cidr?.split('/')[1] ?? 0),
      }));
      return { name, addresses, rxBytes, txBytes, rxErrors, txErrors };
    });
}

function rows(table: string): string[][] {
  return table.split('\n').map((line) => line.trim().split(/\s+/));
}

/** `wg` hides private keys unless its environment says otherwise, so it gets none but the path. */
async function readWireguard(path: string | undefined): Promise<string> {
  try {
    return (await run('wg', [], { timeout: WG_MS, env: { PATH: path } })).stdout;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}
