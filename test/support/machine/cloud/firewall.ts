import { isIPv4 } from 'node:net';
import { SITE_ADDRESS } from '../machine.js';

export interface Rule {
  readonly action: 'allow' | 'deny';
  /** As in `8090/tcp`. */
  readonly port: string;
  readonly sources: readonly string[];
}

export function checkRule({ port, sources }: Rule): void {
  if (!/^\d+\/(tcp|udp)$/.test(port)) throw new Error(`${port} is no port`);
  // Phala's tool joins the sources with commas, and gcloud splits them again.
  for (const source of sources.join(',').split(','))
    if (!isIPv4(source.replace(/\/([12]?\d|3[0-2])$/, ''))) throw new Error(`${source} is no range of IPv4 addresses`);
}

/**
 * Input of `iptables-restore`. Like Google's firewall, it drops a connection without an answer. Other instances are
 * outsiders too, since names stand for public addresses. Only the test itself always passes, and UDP is left open.
 */
export function firewallTable(rules: readonly Rule[]): string {
  const lines = (wanted: Rule['action'], target: string): string[] =>
    rules
      .filter(({ action, port }) => action === wanted && port.endsWith('/tcp'))
      .map(({ port, sources }) => `-p tcp --dport ${parseInt(port)} -s ${sources.join(',')} -j ${target}`);
  const chain = [
    `-s ${SITE_ADDRESS} -j ACCEPT`,
    ...lines('deny', 'DROP'),
    ...lines('allow', 'ACCEPT'),
    '-p tcp --syn -j DROP',
  ];
  return ['*mangle', ...chain.map((line) => `-A PREROUTING -i eth0 ${line}`), 'COMMIT', ''].join('\n');
}
