// A fleet with guests, their gateway and a thief. `advised` and `check` hold the invariants about them.
import { expect } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import type { Certificate } from '../../../src/lib/x509/certificate.ts';
import { DSTACK_OID } from '../../../src/lib/x509/oids.ts';
import { type Chain, demand, failureOf, leadsTo, USUAL_HOST } from './connection.ts';
import { Fleet } from './fleet.ts';
import { type Flow, Guest, type Instance } from './guest.ts';
import { type Entry, versionOf } from './member.ts';
import { rootsUpTo, type Secret, Thief } from './thief.ts';

/** The applications by name. The one named `gateway` is the gateway of the others. */
export type Cast = Readonly<Record<string, Flow | `${Flow} without a pin`>>;

export class World {
  readonly fleet: Fleet;
  readonly thief: Thief;
  /** The newest version of each application. */
  readonly guests = new Map<string, Guest>();
  /** The version before it, while both are to run. */
  readonly leaving = new Map<string, Guest>();
  /** Every version of each application that has been allowed. */
  readonly versions = new Map<string, string[]>();
  /** In order: the application whose keys were copied, or null for a key directory. */
  readonly thefts: (string | null)[] = [];
  /** The number of thefts before each mark of a leak. A root is named by its CA's public key. */
  readonly marks = new Map<string | Entry['leak'], number>();
  /** Versions that were revoked before a mark, which so does not name them. Only the audit logs do. */
  readonly unmarked = new Set<string | undefined>();
  /** The current root at the gateway's last start. */
  gatewayStartedAt = 0;
  /** Told what has happened, so that a test can see that its sequences reach something. */
  readonly count: (event: string) => void;
  readonly #instances = new Map<Instance, Secret>();
  /** The last result of `trouble` for each guest, while nothing has been done since. */
  readonly #troubles = new Map<Guest, string | null>();

  constructor(count: (event: string) => void = () => undefined) {
    this.count = count;
    this.fleet = new Fleet(count);
    this.thief = new Thief(count);
  }

  async start(cast: Cast): Promise<void> {
    const apps = Object.keys(cast);
    await this.fleet.start(
      apps,
      apps.filter((app) => !cast[app]?.startsWith('own')),
    );
    for (const [app, kind] of Object.entries(cast)) {
      const [flow, unpinned] = kind.split(' ') as [Flow, string?];
      const pin = unpinned ? null : (rootsUpTo(this.fleet.policy, 0)[0] as string);
      const guest = new Guest({ app, flow, pin, composeHash: versionOf(app), host: USUAL_HOST });
      this.guests.set(app, guest);
      this.versions.set(app, [versionOf(app)]);
      guest.files = { disk: null, env: await guest.seal(this.fleet.front.port) };
      await this.boot(guest);
    }
    for (const guest of this.guests.values()) {
      this.#register(guest, guest.running as Instance, guest.running?.chain ?? null);
      this.#troubles.set(guest, null);
    }
  }

  guest(app: string): Guest {
    return this.guests.get(app) as Guest;
  }

  /** @throws Stopped, and the guest is down or has no certificate */
  async boot(guest: Guest, pinnedAppEpoch?: number): Promise<void> {
    guest.running = null;
    const { port, rules } = this.fleet.front;
    const instance = await guest.boot(port, pinnedAppEpoch);
    const { files, keys, machine } = instance;
    guest.running = { ...instance, chain: null };
    guest.files = files;
    files.disk.volume.slots.add(keys.disk);
    files.disk.volume.stored.add(machine);
    const roots = rootsUpTo(rules, keys.rootEpoch);
    expect(hex(instance.anchor.spki), 'a guest measures the root of its keys').toBe(roots.at(-1));
    const isCompromised =
      keys.appEpoch <= (rules.apps[machine.app]?.leak?.appEpoch ?? -1) ||
      rootsUpTo(rules, rules.rootEpoch).some((root, epoch) => epoch > keys.rootEpoch && this.marks.has(root));
    expect(isCompromised, 'no guest boots under keys that its KMS knows to be compromised').toBe(false);
    this.#instances.set(guest.running, { app: machine.app, appEpoch: keys.appEpoch, roots });
    if (machine.app === 'gateway') this.gatewayStartedAt = rules.rootEpoch;
    await this.renew(guest);
  }

  async renew(guest: Guest): Promise<void> {
    demand(guest.running, 'the guest is down');
    guest.running.chain = await this.#certificate(guest, guest.running);
  }

  /** Why a guest does not register now, or would not after a renewal or a reboot; null if it would. Changes nothing. */
  trouble(guest: Guest): Promise<string | null> {
    return failureOf(async () => {
      const { running } = guest;
      const rebooted = await guest.boot(this.fleet.front.port);
      this.#register(guest, rebooted, await this.#certificate(guest, rebooted));
      demand(running, 'the guest is down');
      this.#register(guest, running, running.chain);
      if (running.machine !== rebooted.machine) this.#register(guest, running, await this.#certificate(guest, running));
    });
  }

  /**
   * Takes a step that the product advises. A guest that worked before it, or that replaces such a one, works after it.
   * @param warnedOf the applications of which the product has said that they will stop
   */
  async advised(step: () => unknown, warnedOf: readonly string[] = []): Promise<void> {
    const deployed = (): Guest[] =>
      [...this.guests.values(), ...this.leaving.values()].filter(
        ({ deployment }) => !warnedOf.includes(deployment.app),
      );
    const worked = new Set<Guest | undefined>();
    for (const guest of this.fleet.isInOrder ? deployed() : [])
      if ((this.#troubles.has(guest) ? this.#troubles.get(guest) : await this.trouble(guest)) === null)
        worked.add(guest);
    const before = new Map(this.guests);
    // Nobody advises a step on a gateway that cannot start again.
    if (before.has('gateway') && !worked.has(before.get('gateway'))) worked.clear();
    await this.unadvised(step);
    await this.fleet.probe();
    for (const guest of deployed()) {
      const { app } = guest.deployment;
      if (!worked.has(guest === this.guest(app) ? before.get(app) : guest)) continue;
      const trouble = await this.trouble(guest);
      expect(trouble, `an advised step stops no guest: ${app}: ${trouble}`).toBeNull();
      this.#troubles.set(guest, null);
      this.count('guest outlives an advised step');
    }
  }

  async unadvised(step: () => unknown): Promise<void> {
    this.#troubles.clear();
    await failureOf(step);
  }

  /** Whether a leak was marked after every theft that concerns this secret, and before the secret's epoch. */
  isSafe({ roots, app, appEpoch = 0, certifies }: Secret): boolean {
    const byRoot = Math.max(0, ...roots.map((root) => this.marks.get(root) ?? 0));
    const leak = app === undefined ? undefined : this.fleet.policy.apps[app]?.leak;
    const isForgotten = this.fleet.mayForget && this.unmarked.has(certifies);
    const isAfterMark = leak !== undefined && appEpoch > leak.appEpoch && !isForgotten;
    const byApp = isAfterMark ? (this.marks.get(leak) ?? 0) : 0;
    return this.thefts.every((of, at) => at < byRoot || (of !== null && (of !== app || at < byApp)));
  }

  /** After every step. */
  async check(): Promise<void> {
    const { fleet, thief } = this;
    await fleet.probe();
    await thief.work(fleet.replicas, [...this.#instances.keys()]);
    const held = thief.loot.filter((secret) => this.isSafe(secret)).map(({ what }) => what);
    for (const [instance, secret] of this.#instances)
      if (this.isSafe(secret) && thief.opensDiskOf(instance)) held.push(`the volume key of ${secret.app}`);
    const gateway = this.guests.get('gateway')?.running;
    const trusted = gateway?.chain?.at(-1);
    if (gateway && trusted && this.isSafe(this.#instances.get(gateway) as Secret) && thief.roots.has(hex(trusted.spki)))
      held.push('the root that the gateway trusts');
    expect(held.length, `the thief holds nothing safe: ${[...new Set(held)].join('; ')}`).toBe(0);
  }

  #certificate(guest: Guest, instance: Instance): Promise<Chain> {
    const subject = guest.deployment.app === 'gateway' ? 'dstack-gateway' : 'dstack-guest-agent';
    return guest.certificate(this.fleet.front.port, instance, subject);
  }

  /** The checks of both ends of mutual TLS. The gateway trusts only the last certificate of its own chain. */
  #register(guest: Guest, { anchor, gatewayAppId }: Instance, chain: Chain | null): void {
    demand(chain, 'the guest has no certificate');
    if (!this.guests.has('gateway') || guest.deployment.app === 'gateway') return;
    const shown = this.guest('gateway').running?.chain;
    demand(shown, 'the gateway is down');
    demand(leadsTo(shown, anchor), 'the guest does not trust the gateway');
    const appId = shown[0]?.extensions.get(DSTACK_OID.appId)?.value.subarray(-20);
    demand(appId && hex(appId) === gatewayAppId, 'the gateway is another application');
    demand(leadsTo(chain, shown.at(-1) as Certificate), 'the gateway does not trust the guest');
  }
}
