// Sets each kind of fleet up once, and plays every sequence on a fresh copy of it.
import { copyFileSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Machine } from './host.ts';
import { Oracle, PINNED, type Truth, UNPINNED } from './oracle.ts';
import { pursue, type World } from './pursue.ts';
import { type Kind, Site } from './site.ts';
import { type Step, take } from './steps.ts';
import { allowVersion } from './team.ts';

const KEPT = process.env['FLEET_KEEP'];

export interface Sequence {
  readonly kind: Kind;
  readonly steps: readonly Step[];
}

interface Fleet extends World {
  /** The truth after the set-up. */
  readonly truth: Truth;
}

export class Stage {
  /** The number of times that each event and outcome has occurred, outside the set-up. */
  readonly seen = new Map<string, number>();
  readonly #directory = mkdtempSync(join(tmpdir(), 'fleet-'));
  readonly #sites: Site[] = [];
  /** A copy has the ports of its original, so each sequence that runs at the same time needs another original. */
  readonly #idle: Fleet[] = [];

  /** Every sequence ends with an operator who wants `fleet status` to succeed. */
  async play(title: string, { kind, steps }: Sequence): Promise<void> {
    const at = this.#idle.findIndex(({ site }) => JSON.stringify(site.kind) === JSON.stringify(kind));
    const fleet = at < 0 ? await this.#setUp(kind) : (this.#idle.splice(at, 1)[0] as Fleet);
    const { site, oracle } = fleet;
    try {
      await site.restore();
      oracle.truth = structuredClone(fleet.truth);
      oracle.enclave = null;
      for (const step of [...steps, ['status'] as const]) await take(fleet, step);
    } catch (cause) {
      await site.stop();
      throw failure(title, site, cause);
    } finally {
      await site.stop();
      if (KEPT !== undefined) writeFileSync(`${keptAs(KEPT, title)}.txt`, `${site.trace.join('\n')}\n`);
      this.#idle.push(fleet);
    }
  }

  async close(): Promise<void> {
    for (const site of this.#sites) {
      await site.stop();
      site.network.close();
      await site.policies.database?.remove();
    }
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #setUp(kind: Kind): Promise<Fleet> {
    const site = await Site.create(kind, mkdtempSync(join(this.#directory, 'site-')));
    this.#sites.push(site);
    const oracle = new Oracle(site);
    try {
      await setUp({ site, oracle, note: () => undefined });
      await site.save();
    } catch (cause) {
      await site.stop();
      throw failure('the set-up', site, cause);
    }
    const note = (event: string): void => void this.seen.set(event, (this.seen.get(event) ?? 0) + 1);
    return { site, oracle, note, truth: oracle.truth };
  }
}

function keptAs(folder: string, title: string): string {
  mkdirSync(folder, { recursive: true });
  return join(folder, title.replaceAll(/\W+/g, '-'));
}

function failure(title: string, site: Site, cause: unknown): Error {
  if (KEPT !== undefined) cpSync(dirname(site.folder), keptAs(KEPT, title), { recursive: true });
  const reason = cause instanceof Error ? cause.message : String(cause);
  return new Error([`${title} fails on ${JSON.stringify(site.kind)}:`, ...site.trace, reason].join('\n'), { cause });
}

async function setUp(world: World): Promise<void> {
  const { site, oracle } = world;
  await site.policies.start();
  await site.addReplicas(site.kind.replicas);
  await pursue(world, 'apply');
  for (const appId of [PINNED, UNPINNED]) await allowVersion(world, appId);
  if (site.kind.origin === 'adopted') await adopt(world);
  await oracle.storeData();
  await pursue(world, 'backup');
  site.copyKeys();
}

/** Makes the fleet one that was set up by hand. Such replicas usually share one measurement. */
async function adopt(world: World): Promise<void> {
  const { site } = world;
  const { state, host } = site;
  const [first, ...others] = [...host.machines.values()] as [Machine, ...Machine[]];
  for (const machine of others) {
    await site.editPolicy(`revoke-kms --measurement ${machine.measurement}`);
    Object.assign(machine, { appId: first.appId, measurement: first.measurement });
    await host.boot(machine.name);
  }
  state.token = readFileSync(site.path('secrets/admin-0.token'), 'utf8').trim();
  copyFileSync(site.path('kms-ca.pem'), site.path('verified-ca.pem'));
  for (const name of ['machines', 'roots', 'secrets', 'audit', 'kms-ca.pem'])
    rmSync(site.path(name), { recursive: true, force: true });
  state.head = state.head.replace(/^policy =|^\[machine\]/m, 'root_ca = "verified-ca.pem"\n$&');
  state.adopted = [...state.listed];
  await site.writeFleetFile();
  await pursue(world, 'apply');
}
