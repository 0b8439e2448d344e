// The zone example.com, as the site's name server has it (site.sh).
import { Resolver } from 'node:dns/promises';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { SITE_ADDRESS } from '../machine.ts';

const RECORDS = '/run/site/names';
const SERVER_ROOT = '/run/site/services/root';
const OF_THE_TEST = ['control', 'gateway', 'images', 'policy', 'tokens'];

/** The site has these names for itself. */
export const TAKEN = [...OF_THE_TEST, 'a', 'b', 'c', 'laptop', 'registry'];

export class Names {
  /** Then a name resolves only while it has a record, and no instance gets one by itself. */
  isKeptByHand = false;
  readonly #labels = new Set<string>();

  async keepByHand(wanted: boolean): Promise<void> {
    if (wanted === this.isKeptByHand) return;
    this.isKeptByHand = wanted;
    for (const label of OF_THE_TEST) this.set(label, SITE_ADDRESS);
    // This pattern is longer than the one that leads all other names to the test, and so it wins.
    writeFileSync(`${SERVER_ROOT}/servers`, wanted ? 'server=/*.example.com/\n' : '');
    process.kill(Number(readFileSync(`${SERVER_ROOT}/dnsmasq.pid`, 'utf8')), 'SIGHUP');
    const resolver = new Resolver();
    resolver.setServers([SITE_ADDRESS]);
    for (let attempt = 0; attempt < 200; attempt++, await delay(50))
      if ((await resolver.resolve4('no.record.example.com').then(Boolean, () => false)) !== wanted) return;
    throw new Error('the name server did not read its settings again');
  }

  set(label: string, address: string): void {
    this.#labels.add(label);
    writeFileSync(`${RECORDS}/${label}`, `${address} ${label}.example.com\n`);
  }

  /** The next test on this site finds the zone as it was. */
  async reset(): Promise<void> {
    await this.keepByHand(false);
    for (const label of this.#labels) rmSync(`${RECORDS}/${label}`, { force: true });
  }
}
