// `npm test -- runtimes [<text in a row> …]`: runs every public entry of the packed packages on each runtime and
// after each bundler. The table in docs/guides/installing.md must say what happened, cell for cell.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { type Host, HOSTS } from './hosts.ts';
import { NextApplication } from './next.ts';
import { type Probe, PROBES, writePrograms } from './probes.ts';
import { createProject, root } from './project.ts';
import { startProbedSystem } from './system.ts';

assert.equal(`${process.platform}-${process.arch}`, 'linux-x64', 'the suite has its runtimes only for linux-x64');

const scratch = mkdtempSync(join(tmpdir(), 'dstack-runtimes-'));
process.once('exit', () => rmSync(scratch, { recursive: true, force: true }));
const project = await createProject(scratch);
const system = await startProbedSystem();
const next = new NextApplication(project, system.given);
writePrograms(project.folder, system.given);
after(async () => {
  next.stop();
  await system.stop();
});

const hosts = [...HOSTS, ...next.hosts];
const texts = process.argv.slice(2);
const isChosen = ({ row }: Host): boolean => texts.length === 0 || texts.some((text) => row.includes(text));

const page = readFileSync(join(root, 'docs/guides/installing.md'), 'utf8');
const [table = ''] = /^\| runtime or bundler \|.*\n(\|.*\n)+/m.exec(page) ?? [];
const cellsOf = (line: string): string[] => line.slice(2, -2).split(' | ');
const [heading, , ...rows] = table.trimEnd().split('\n').map(cellsOf);

/** "no" only for a failure that the host knows as a limit. Any other failure gives its text. */
async function cellOf(host: Host, { onServers, inBrowsers }: Probe): Promise<string> {
  const probe = host.isBrowser ? inBrowsers : onServers;
  if (probe === undefined) return '–';
  const outcome = await host.run(probe, project).catch(String);
  if (outcome === 'ok') return 'yes';
  return host.limits?.[probe]?.test(outcome) ? 'no' : outcome;
}

void test('the table has a column for each probe, and a row for each host', () => {
  assert.deepEqual(heading, ['runtime or bundler', ...PROBES.map(({ column }) => column)]);
  assert.deepEqual(
    rows.map(([row]) => row),
    hosts.map(({ row }) => row),
  );
});

for (const host of hosts.filter(isChosen))
  void test(host.row, async () => {
    const claimed = rows.find(([row]) => row === host.row) ?? [];
    const differences: string[] = [];
    for (const [index, probe] of PROBES.entries()) {
      const [claim, found] = [claimed[index + 1], await cellOf(host, probe)];
      if (found !== claim) differences.push(`${probe.column}: the table says ${claim}, but the probe says ${found}`);
    }
    assert.ok(differences.length === 0, differences.join('\n\n'));
  });

if (next.hosts.some(isChosen))
  void test('a page of Next.js shows the key of its build, unless it opts out', () => next.checkWhenKeysAreFetched());
