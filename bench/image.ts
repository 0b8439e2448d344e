// `npm run bench -- --image`: start and memory of the guest agent in the folder for OS images, on recorded evidence.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { percentile } from './median.ts';
import { firstAnswer, IDLE_MS, recordedConfig } from './recorded-agent.ts';
import { residentMiB } from './resident-memory.ts';
import { MAX_IDLE_MIB, memory, print } from './rpc/comparisons.ts';

const STARTS = 21;

/**
 * @param directory an existing one, for the folder and the agent's files
 * @param loadSeconds one start with mixed load for so long; null for many starts without load
 */
export async function benchImage(directory: string, loadSeconds: number | null): Promise<void> {
  const at = (name: string): string => join(directory, name);
  execFileSync(process.execPath, [fileURLToPath(new URL('../../scripts/image.mjs', import.meta.url)), at('image')]);
  writeFileSync(at('agent.json'), JSON.stringify(recordedConfig(directory)));
  const runs: { readonly ms: number; readonly bareMs: number; readonly mib: number }[] = [];
  const starts = loadSeconds === null ? STARTS : 1;
  while (runs.length < starts) {
    const before = performance.now();
    execFileSync(at('image/lib/dstack/node'), ['-e', '0'], { env: {} });
    const from = performance.now();
    const agent = spawn(at('image/bin/dstack-guest-agent'), ['-c', at('agent.json')], { stdio: 'ignore', env: {} });
    await firstAnswer(agent, at('dstack.sock'));
    const ms = performance.now() - from;
    await delay(IDLE_MS);
    runs.push({ ms, bareMs: from - before, mib: residentMiB(agent.pid ?? -1) });
    try {
      const server = { pid: agent.pid ?? -1, socket: at('dstack.sock') };
      if (loadSeconds !== null) (await memory('image folder', server, loadSeconds)).forEach(print);
    } finally {
      agent.kill();
    }
    await once(agent, 'exit');
  }
  print({
    name: 'MiB idle, image folder',
    value: percentile(
      runs.map(({ mib }) => mib),
      50,
    ),
    atMost: MAX_IDLE_MIB,
    detail: '',
  });
  const range = (name: keyof (typeof runs)[number]): string => {
    const values = runs.map((run) => run[name]);
    return [Math.min(...values), percentile(values, 50), Math.max(...values)].map(Math.round).join(', ');
  };
  process.stdout.write(
    [
      `${starts} starts of the folder for OS images: least, median, most`,
      `  first key after    ${range('ms')} ms`,
      `  Node alone         ${range('bareMs')} ms`,
      `  resident when idle ${range('mib')} MiB\n`,
    ].join('\n'),
  );
}
