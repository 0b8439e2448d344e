// The way to a service: a name, and at its address a TCP forwarder that can fail.
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import type { Fault } from './fault.ts';
import type { Names } from './name-servers.ts';
import type { Site } from './site.ts';

export const LINK_PORT = 8000;

/** Milliseconds by which everything from a slow service is late. */
const SLOW_MS = 500;

type State = 'well' | Exclude<Fault, 'moved'>;

export class Forwarder {
  readonly address: string;
  /** Port of the service on 127.0.0.1, for new connections. */
  target: number;
  /** Connections that it has accepted. */
  connections = 0;
  #state: State = 'well';
  readonly #server = createServer((caller) => this.#forward(caller));
  readonly #sockets = new Set<Socket>();

  private constructor(address: string, target: number) {
    this.address = address;
    this.target = target;
  }

  static async start(site: Site, target: number): Promise<Forwarder> {
    const forwarder = new Forwarder(site.newAddress(), target);
    site.cleanups.push(() => forwarder.become('refusing'));
    await forwarder.become('well');
    return forwarder;
  }

  /** `refusing` closes the port and all connections. A connection that has lost data to `silent` stays dead. */
  async become(state: State): Promise<void> {
    this.#state = state;
    if (state === 'refusing') {
      this.#server.close();
      this.hangUp();
    } else if (!this.#server.listening) await once(this.#server.listen(LINK_PORT, this.address), 'listening');
  }

  hangUp(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #forward(caller: Socket): void {
    this.connections++;
    const service = connect(this.target, '127.0.0.1');
    let isDead = false;
    const pass = (from: Socket, to: Socket): void => {
      let passed = Promise.resolve();
      const inOrder = (step: () => unknown): void => {
        if ((isDead ||= this.#state === 'silent')) return;
        const isLate = this.#state === 'slow' && from === service;
        const due = isLate ? new Promise((resolve) => setTimeout(resolve, SLOW_MS)) : null;
        passed = passed.then(() => due).then(() => void step());
      };
      this.#sockets.add(from.setNoDelay());
      from.on('error', () => undefined);
      from.on('data', (data) => inOrder(() => to.write(data)));
      from.on('close', () => {
        this.#sockets.delete(from);
        inOrder(() => to.end());
      });
    };
    pass(caller, service);
    pass(service, caller);
  }
}

export class Link {
  /** Name and port, for a URL. */
  readonly host: string;
  forwarder: Forwarder;
  readonly #site: Site;
  readonly #names: Names;
  readonly #name: string;

  private constructor(site: Site, names: Names, name: string, forwarder: Forwarder) {
    [this.#site, this.#names, this.#name, this.forwarder] = [site, names, name, forwarder];
    this.host = `${name}:${LINK_PORT}`;
  }

  static async start(site: Site, names: Names, name: string, target: number): Promise<Link> {
    const link = new Link(site, names, name, await Forwarder.start(site, target));
    await names.point(name, link.forwarder.address);
    return link;
  }

  /** `moved` points the name at a new address, and closes the old one. */
  async become(state: Fault | 'well'): Promise<void> {
    if (state !== 'moved') return this.forwarder.become(state);
    const old = this.forwarder;
    await this.pointAt(old.target);
    await old.become('refusing');
  }

  /** Points the name at a new address, and leaves the old one working. */
  async pointAt(target: number): Promise<void> {
    this.forwarder = await Forwarder.start(this.#site, target);
    await this.#names.point(this.#name, this.forwarder.address);
  }

  /** Gives the name a second address of the same service. @returns both */
  async doubled(): Promise<readonly [Forwarder, Forwarder]> {
    const second = await Forwarder.start(this.#site, this.forwarder.target);
    await this.#names.point(this.#name, this.forwarder.address, second.address);
    return [this.forwarder, second];
  }
}
