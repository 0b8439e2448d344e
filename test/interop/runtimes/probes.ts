// The columns of the table in docs/guides/installing.md.
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Given } from './system.ts';

/** Each name is that of a file in probes/, which exports `probe(given)`. That function throws unless all is right. */
export interface Probe {
  readonly column: string;
  readonly onServers: string;
  /** Missing for an entry that is not for browsers. */
  readonly inBrowsers?: string;
}

export const PROBES: readonly Probe[] = [
  { column: '`@dstack/sdk`', onServers: 'sdk' },
  { column: 'its `mutualTls`', onServers: 'mutual-tls' },
  { column: '`@dstack/sdk/verify`', onServers: 'sdk-verify', inBrowsers: 'sdk-verify' },
  { column: '`dstack-node/verify`', onServers: 'verify', inBrowsers: 'verify' },
  { column: '`dstack-node/client`', onServers: 'client' },
  { column: 'its `bindSession`', onServers: 'bind-session' },
  { column: '`dstack-node/gen/*`', onServers: 'gen', inBrowsers: 'gen-in-browsers' },
];

export const ON_SERVERS = PROBES.map(({ onServers }) => onServers);
export const IN_BROWSERS = PROBES.flatMap(({ inBrowsers }) => inBrowsers ?? []);

/**
 * Gives an application's folder the probes, and two modules for each. `<name>.mjs` exports `run()`, which resolves to the
 * outcome. The program `<name>.main.mjs` prints the outcome, and keeps its promise in `globalThis.outcome`.
 */
export function writePrograms(folder: string, given: Given): void {
  cpSync(join(import.meta.dirname, 'probes'), join(folder, 'probes'), { recursive: true });
  for (const name of new Set([...ON_SERVERS, ...IN_BROWSERS])) {
    const module = `import { outcome } from './probes/check.mjs';
      import { probe } from './probes/${name}.mjs';
      export const run = () => outcome(probe, ${JSON.stringify(given)});`;
    const program = `import { run } from './${name}.mjs';
      globalThis.outcome = run();
      globalThis.outcome.then(console.log);`;
    writeFileSync(join(folder, `${name}.mjs`), module);
    writeFileSync(join(folder, `${name}.main.mjs`), program);
  }
}
