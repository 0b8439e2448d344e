// Every address in fleet.toml is a TCP forwarder, so that it can lead to another machine.
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { sparePort } from '../../../../src/cli/dev/free-port.ts';

export type Side = 'url' | 'admin';
export const SIDES: readonly Side[] = ['url', 'admin'];
export const LOOPBACK = '127.0.0.1';

export class Network {
  readonly #ports = new Map<string, number>();
  readonly #servers = new Map<string, Server>();
  /** The machines to which each misdirected address leads. Several take its connections in turn. */
  readonly #detours = new Map<string, readonly string[]>();
  #turn = 0;
  readonly #sockets = new Set<Socket>();

  /** Machines measure their addresses, so a label keeps its port for all sequences. */
  async port(label: string): Promise<number> {
    const port = this.#ports.get(label) ?? (await sparePort());
    this.#ports.set(label, port);
    return port;
  }

  /** The port on which the machine itself listens. */
  ownPort(machine: string, side: Side): Promise<number> {
    return this.port(`own ${side} of ${machine}`);
  }

  /** The port in the replica's address. */
  async address(name: string, side: Side): Promise<number> {
    const label = `${side} of ${name}`;
    const port = await this.port(label);
    if (this.#servers.has(label)) return port;
    const server = createServer({ noDelay: true }, (caller) => void this.#forward(caller, name, side));
    this.#servers.set(label, server);
    await once(server.listen(port, LOOPBACK), 'listening');
    return port;
  }

  /** The replica that was given this `url`. */
  ownerOf(url: string): string {
    const [label = ''] = [...this.#ports].find(([, port]) => port === Number(new URL(url).port)) ?? [];
    return label.replace('url of ', '');
  }

  machineAt(name: string, side: Side): string {
    return this.#detours.get(`${side} of ${name}`)?.[0] ?? name;
  }

  isMisdirected(name: string): boolean {
    return SIDES.some((side) => this.#detours.has(`${side} of ${name}`));
  }

  lead(name: string, sides: readonly Side[], machine: string): void {
    for (const side of sides)
      if (machine === name) this.#detours.delete(`${side} of ${name}`);
      else this.#detours.set(`${side} of ${name}`, [machine]);
    this.#disconnect();
  }

  /** Makes an admin address that of a TCP balancer. */
  balance(name: string, machines: readonly string[]): void {
    this.#detours.set(`admin of ${name}`, machines);
    this.#turn = 0;
    this.#disconnect();
  }

  get detours(): readonly (readonly [string, readonly string[]])[] {
    return [...this.#detours];
  }

  reset(): void {
    this.#detours.clear();
    this.#disconnect();
  }

  close(): void {
    for (const server of this.#servers.values()) server.close();
    this.#disconnect();
  }

  #disconnect(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  async #forward(caller: Socket, name: string, side: Side): Promise<void> {
    caller.on('error', () => undefined);
    const machines = this.#detours.get(`${side} of ${name}`) ?? [name];
    const turn = machines.length > 1 ? this.#turn++ % machines.length : 0;
    const port = await this.ownPort(String(machines[turn]), side);
    const machine = connect({ host: LOOPBACK, port, noDelay: true });
    for (const [from, to] of [
      [caller, machine],
      [machine, caller],
    ] as const) {
      this.#sockets.add(from);
      from.on('error', () => to.destroy()).on('close', () => this.#sockets.delete(from));
      from.pipe(to);
    }
  }
}
