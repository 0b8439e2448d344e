import { isIP } from 'node:net';

/** The order in which the addresses of one server are tried: the one that last worked first, and those that failed last. */
export class AddressOrder {
  #order: readonly string[] = [];

  /** @param addresses the name's current ones. Those that are new come after the others */
  arrange(addresses: readonly string[]): readonly string[] {
    const known = this.#order.filter((address) => addresses.includes(address));
    const added = [...new Set(addresses)].filter((address) => !known.includes(address));
    this.#order = [...known, ...alternateFamilies(added)];
    return this.#order;
  }

  prefer(address: string): void {
    this.#order = [address, ...this.#without(address)];
  }

  avoid(address: string): void {
    this.#order = [...this.#without(address), address];
  }

  #without(address: string): readonly string[] {
    return this.#order.filter((other) => other !== address);
  }
}

/** If one family has no route, its addresses do not all come before the first of the other (RFC 8305 section 4). */
function alternateFamilies(addresses: readonly string[]): readonly string[] {
  const firstFamily = isIP(addresses[0] ?? '');
  const first = addresses.filter((address) => isIP(address) === firstFamily);
  const second = addresses.filter((address) => isIP(address) !== firstFamily);
  const pairs = first.flatMap((address, at) => [address, ...second.slice(at, at + 1)]);
  return [...pairs, ...second.slice(first.length)];
}
