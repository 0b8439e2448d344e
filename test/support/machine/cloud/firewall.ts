import { isIPv4 } from 'node:net';
import { SITE_ADDRESS } from '../machine.ts';

/** A rule for incoming connections. */
export interface Rule {
  readonly name: string;
  readonly network: string;
  readonly action: 'allow' | 'deny';
  /** The lowest number decides, and among equals a denial. */
  readonly priority: number;
  /** As in `tcp:8090`, `udp:0-65535` or `icmp`. */
  readonly ports: readonly string[];
  readonly sources: readonly string[];
  /** Without any, the rule is for all instances of its network. */
  readonly targetTags: readonly string[];
}

/** What decides which rules an instance is under. */
export interface Attachment {
  readonly network: string;
  readonly tags: readonly string[];
}

export const ANYWHERE = '0.0.0.0/0';
export const DEFAULT_NETWORK = 'default';

const preset = (name: string, source: string, ...ports: string[]): Rule => ({
  name: `default-allow-${name}`,
  network: DEFAULT_NETWORK,
  action: 'allow',
  priority: 65_534,
  ports,
  sources: [source],
  targetTags: [],
});

/** A new project has these. None of them admits a machine of the site to a port that a guest listens on. */
export const PRESET_RULES: readonly Rule[] = [
  preset('icmp', ANYWHERE, 'icmp'),
  preset('internal', '10.128.0.0/9', 'tcp:0-65535', 'udp:0-65535', 'icmp'),
  preset('rdp', ANYWHERE, 'tcp:3389'),
  preset('ssh', ANYWHERE, 'tcp:22'),
];

export function checkRule({ ports, sources, priority }: Rule): void {
  if (!Number.isInteger(priority) || priority < 0 || priority > 65_535) throw new Error(`${priority} is no priority`);
  for (const port of ports) {
    const [whole, first = '0', last = first] = /^(?:icmp|(?:tcp|udp)(?::(\d+)(?:-(\d+))?)?)$/.exec(port) ?? [];
    if (whole === undefined || Number(first) > Number(last) || Number(last) > 65_535)
      throw new Error(`${port} is no protocol with a port`);
  }
  for (const source of sources)
    if (!isIPv4(source.replace(/\/([12]?\d|3[0-2])$/, ''))) throw new Error(`${source} is no range of IPv4 addresses`);
}

export const actsOn = ({ network, targetTags }: Rule, instance: Attachment): boolean =>
  network === instance.network && (targetTags.length === 0 || targetTags.some((tag) => instance.tags.includes(tag)));

function linesOf({ action, ports, sources }: Rule): string[] {
  const end = `-s ${sources.join(',')} -j ${action === 'allow' ? 'ACCEPT' : 'DROP'}`;
  return ports
    .map((port) => port.split(':'))
    .filter(([protocol]) => protocol === 'tcp')
    .map(([, range = '0-65535']) => `-p tcp --dport ${range.replace('-', ':')} ${end}`);
}

/**
 * Input of `iptables-restore`. Like Google's firewall, it drops a connection without an answer. Other instances are
 * outsiders too, since names stand for public addresses. Only the test itself always passes, and UDP is left open.
 */
export function firewallTable(rules: readonly Rule[]): string {
  const rank = ({ priority, action }: Rule): number => 2 * priority + Number(action === 'allow');
  const chain = [
    `-s ${SITE_ADDRESS} -j ACCEPT`,
    ...rules.toSorted((one, other) => rank(one) - rank(other)).flatMap(linesOf),
    '-p tcp --syn -j DROP',
  ];
  return ['*mangle', ...chain.map((line) => `-A PREROUTING -i eth0 ${line}`), 'COMMIT', ''].join('\n');
}
