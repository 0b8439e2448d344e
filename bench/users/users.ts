// `npm run bench`: the CPU of everything that users call, each beside its peer.
import { mkdtempSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { installedPackage } from '../installed-package.ts';
import { CHECKOUT, Servers } from '../rpc/servers.ts';
import { type Bench, Draws } from './bench.ts';

type Part = () => Promise<{ readonly bench: (inputs: Bench) => Promise<void> }>;

const PARTS: Readonly<Record<string, Part>> = {
  libraries: () => import('./libraries.ts'),
  agent: () => import('./agent.ts'),
  kms: () => import('./kms.ts'),
  verifier: () => import('./verifier.ts'),
  commands: () => import('./commands.ts'),
  audit: () => import('./audit.ts'),
  sdk: () => import('./sdk.ts'),
  'sdk-python': () => import('./sdk/python.ts'),
  'sdk-rust': () => import('./sdk/rust.ts'),
  'sdk-tls': () => import('./sdk/tls.ts'),
  policy: () => import('./policy.ts'),
  fleet: () => import('./fleet.ts'),
};

export interface UsersOptions {
  /** All unless some are named. */
  readonly parts: readonly string[];
  readonly seed: string;
  readonly scale: number;
  readonly peer: string | undefined;
  readonly against: string | undefined;
}

/** Prints the figures. A missed bound sets the exit code. */
export async function benchUsers(root: string, { parts, seed, scale, peer, against }: UsersOptions): Promise<void> {
  const unknown = parts.find((name) => !Object.hasOwn(PARTS, name));
  if (unknown !== undefined) throw new Error(`there is no part ${unknown}, only ${Object.keys(PARTS).join(', ')}`);
  const shared = {
    installed: await installedPackage(CHECKOUT, root),
    against: against === undefined ? null : await installedPackage(against, root),
    peer: peer === undefined ? null : resolve(peer),
    scale,
    schedule: scale < 0.1 ? { warmUp: 0, rounds: 1 } : { warmUp: 5, rounds: 9 },
  };
  for (const [name, load] of Object.entries(PARTS)) {
    if (parts.length > 0 && !parts.includes(name)) continue;
    process.stdout.write(`\n${name}, with the seed ${seed}\n`);
    const directory = mkdtempSync(join(root, `${name}-`));
    const servers = new Servers(directory);
    const { bench } = await load();
    await bench({ ...shared, directory, servers, draws: new Draws(`${seed} ${name}`) }).finally(() => servers.stop());
  }
}
