// `npm run bench -- --site`: a crowd of verifiers at the port of either agent, and at the endpoints of two SDKs.
import { bringUp } from '../../src/cli/dev/bring-up.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { startContainer, startImageAgent } from '../machine-agents.ts';
import { peakMiB } from '../resident-memory.ts';
import { DEVICE_MS, slowDown } from '../slow-device.ts';
import { besideFlood, crowd, type CrowdFigures, loneCaller } from './cases.ts';
import { SERVERS, type Site } from './servers.ts';

interface Figures extends CrowdFigures {
  readonly lone: number;
  readonly besideFlood: number;
  readonly agentMiB: number;
}

type Row = readonly [figure: keyof Figures, text: string, digits: number, side: 'least' | 'most', bound: number];

const ROWS: readonly Row[] = [
  ['answersPerQuote', 'answers per quote', 0, 'least', 400],
  ['p99', 'their p99, once all are connected', 2, 'most', 3],
  ['refusals', 'their refusals', 0, 'most', 0],
  ['lone', 'a lone caller', 2, 'most', 1.2],
  ['ownQuote', "the application's slowest GetQuote beside the crowd", 2, 'most', 2.2],
  ['besideFlood', 'a verifier beside a flood of plain challenges', 2, 'most', 4],
  ['agentMiB', "the agent's peak memory, MiB", 0, 'most', 200],
];

/** Prints the figures of each named server, or of all. The exit status is 1 if one misses its bound. */
export async function benchSite(workspace: Workspace, names: readonly string[], callers: number): Promise<void> {
  const unknown = names.find((name) => !Object.hasOwn(SERVERS, name));
  if (unknown !== undefined) throw new Error(`--site knows ${Object.keys(SERVERS).join(', ')}, but not ${unknown}`);
  slowDown(workspace);
  process.stdout.write(`${callers} callers; times are in quotes of ${DEVICE_MS} ms\n`);
  for (const [name, start] of Object.entries(SERVERS)) {
    if (names.length > 0 && !names.includes(name)) continue;
    process.stdout.write(`${name}\n`);
    const figures = await measure(workspace, name === 'container', start, callers);
    for (const [figure, text, digits, side, bound] of ROWS) {
      const value = figures[figure];
      const isMet = side === 'least' ? value >= bound : value <= bound;
      const shown = value === Infinity ? 'refused' : value.toFixed(digits);
      process.stdout.write(
        `  ${text.padEnd(52)}${shown.padStart(8)}   at ${side} ${bound}${isMet ? '' : ': MISSED'}\n`,
      );
      if (!isMet) process.exitCode = 1;
    }
  }
}

/** Each server gets a new agent, so that the peak memory is that of its own load. */
async function measure(
  workspace: Workspace,
  isContainer: boolean,
  start: (workspace: Workspace) => Promise<Site>,
  callers: number,
): Promise<Figures> {
  const running = await bringUp(workspace, () => undefined, 'inherit', { withAgent: false });
  const started: { stop(): Promise<unknown> }[] = [running];
  try {
    const { container, ofImage } = isContainer
      ? await startContainer(workspace)
      : { container: null, ofImage: await startImageAgent(workspace) };
    started.push(ofImage, ...(container === null ? [] : [container]));
    const site = await start(workspace);
    started.push(site);
    return {
      lone: await loneCaller(site),
      ...(await crowd(site, callers, workspace.paths.agentSocket)),
      besideFlood: await besideFlood(site),
      agentMiB: peakMiB((container ?? ofImage).pid),
    };
  } finally {
    for (const one of started.toReversed()) await one.stop();
  }
}
