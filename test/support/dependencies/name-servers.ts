// One dnsmasq has the site's records. Each name server in resolv.conf is a relay to it, which can fail.
import { createSocket, type Socket } from 'node:dgram';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { expect } from 'vitest';
import type { Site } from './site.ts';
import { eventually } from './waiting.ts';

/** Names below it get no answer, as when the name servers of another site are down. */
export const DEAD_ZONE = 'away.test';

const HEADER_BYTES = 12;
const SERVFAIL = 2;
/** Far longer than a caller with an earlier answer waits, and shorter than glibc's 5 s. */
const SLOW_MS = 3_000;

async function bound(address: string, port: number): Promise<Socket> {
  const socket = createSocket('udp4').bind(port, address);
  await once(socket, 'listening');
  return socket;
}

export class NameServer {
  readonly address: string;
  /** Queries that have arrived. */
  queries = 0;
  readonly #upstream: string;
  #state: 'well' | 'refusing' | 'silent' | 'slow' | 'failing' = 'well';
  #socket: Socket | null = null;
  readonly #relays = new Set<Socket>();

  constructor(site: Site, upstream: string) {
    this.address = site.newAddress();
    this.#upstream = upstream;
    site.cleanups.push(() => this.become('refusing'));
  }

  /** `refusing` closes the port, and `failing` answers SERVFAIL. */
  async become(state: 'well' | 'refusing' | 'silent' | 'slow' | 'failing'): Promise<void> {
    this.#state = state;
    if (state === 'refusing') {
      for (const socket of [this.#socket, ...this.#relays]) socket?.close();
      this.#relays.clear();
      this.#socket = null;
    } else if (this.#socket === null) {
      this.#socket = await bound(this.address, 53);
      this.#socket.on('message', (query, { port, address }) =>
        this.#answer(query, (response) => this.#socket?.send(response, port, address)),
      );
    }
  }

  #answer(query: Buffer, send: (response: Buffer) => void): void {
    this.queries++;
    if (this.#state === 'silent') return;
    if (this.#state === 'failing') {
      query.writeUInt16BE(0x8180 | SERVFAIL, 2);
      return send(query);
    }
    const relay = createSocket('udp4');
    this.#relays.add(relay);
    relay.once('message', (response) => {
      this.#relays.delete(relay);
      relay.close();
      setTimeout(send, this.#state === 'slow' ? SLOW_MS : 0, response);
    });
    relay.send(query, 53, this.#upstream);
  }
}

export class Names {
  /** The names in `DEAD_ZONE` that have been asked for. */
  readonly unanswered = new Set<string>();
  readonly first: NameServer;
  readonly second: NameServer;
  readonly #site: Site;
  readonly #address: string;
  readonly #records = new Map<string, readonly string[]>();
  #reload = (): unknown => undefined;

  private constructor(site: Site) {
    this.#site = site;
    this.#address = site.newAddress();
    this.first = new NameServer(site, this.#address);
    this.second = new NameServer(site, this.#address);
  }

  /** Two name servers with glibc's default options. */
  static async start(site: Site): Promise<Names> {
    const names = new Names(site);
    await names.#startDnsmasq();
    await names.become('well');
    names.configure();
    return names;
  }

  async become(state: Parameters<NameServer['become']>[0]): Promise<void> {
    await Promise.all([this.first.become(state), this.second.become(state)]);
  }

  /** Writes resolv.conf. */
  configure(lines: readonly string[] = [], servers = [this.first, this.second]): void {
    const all = [...servers.map(({ address }) => `nameserver ${address}`), ...lines];
    this.#site.write('resolv.conf', `${all.join('\n')}\n`);
  }

  /** A name server that resolv.conf does not list yet. */
  async another(): Promise<NameServer> {
    const server = new NameServer(this.#site, this.#address);
    await server.become('well');
    return server;
  }

  /** Resolves when dnsmasq gives these addresses. */
  async point(name: string, ...addresses: readonly string[]): Promise<void> {
    this.#records.set(name, addresses);
    const lines = [...this.#records].flatMap(([each, all]) => all.map((address) => `${address} ${each}\n`));
    this.#site.write('records', lines.join(''));
    this.#reload();
    await this.#until(name, addresses);
  }

  async #until(name: string, addresses: readonly string[]): Promise<void> {
    const resolver = new Resolver({ timeout: 1_000, tries: 1 });
    resolver.setServers([this.#address]);
    await eventually(async () => expect((await resolver.resolve4(name)).toSorted()).toEqual(addresses.toSorted()));
  }

  async #startDnsmasq(): Promise<void> {
    const site = this.#site;
    const deadAddress = site.newAddress();
    const dead = await bound(deadAddress, 53);
    site.cleanups.push(() => dead.close());
    dead.on('message', (query) => this.unanswered.add(questionOf(query)));
    const settings = [
      `listen-address=${this.#address}`,
      'bind-interfaces',
      'no-resolv',
      'no-hosts',
      `addn-hosts=${site.write('records', '')}`,
      `host-record=dnsmasq.test,${this.#address}`,
      'local=/test/',
      `server=/${DEAD_ZONE}/${deadAddress}`,
      'dns-forward-max=1000',
    ];
    // With this option it also keeps its user, which is the only one in the namespace.
    const dnsmasq = site.spawn(['dnsmasq', '--no-daemon', '-C', site.write('dnsmasq.conf', settings.join('\n'))]);
    this.#reload = () => dnsmasq.kill('SIGHUP');
    await this.#until('dnsmasq.test', [this.#address]);
  }
}

function questionOf(query: Buffer): string {
  const labels = [];
  for (let at = HEADER_BYTES; query.readUInt8(at) > 0; at += 1 + query.readUInt8(at))
    labels.push(query.toString('latin1', at + 1, at + 1 + query.readUInt8(at)));
  return labels.join('.').toLowerCase();
}
