// The oracle is `dstack policy revoke` itself: what it takes from the copy, the repair must name.
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { allow, revoke } from '../../src/cli/policy/command.ts';
import { changedLines, loadPolicyFile, without } from '../../src/cli/policy/edit.ts';
import { LaterEdits } from '../../src/cli/policy/later-edits.ts';
import { CommandError } from '../../src/lib/errors/command-error.ts';

const appId = fc.constantFrom('a1'.repeat(20), 'a2'.repeat(20));
const composeHash = fc.constantFrom('c1'.repeat(32), 'c2'.repeat(32), 'c3'.repeat(32));
const osImage = fc.constantFrom(['e1'.repeat(32)], ['e2'.repeat(32)]);
const allowing = fc.oneof(fc.record({ appId, composeHash, osImage }), fc.record({ osImage }));
const revoking = fc.oneof(
  ...[{ appId }, { composeHash }, { appId, composeHash }, { osImage }].map((form) => fc.record<object>(form)),
);
const edit = fc.oneof(
  allowing.map((options) => ({ command: allow, options })),
  revoking.map((options) => ({ command: revoke, options })),
);
type Edit = { command: typeof revoke; options: object };

const linesOf = (file: string) => loadPolicyFile(file).review().lines;

/** False for a revocation that found nothing. */
async function run({ command, options }: Edit, policy: string): Promise<boolean> {
  try {
    await command(undefined, { ...options, policy, json: true });
    return true;
  } catch (error) {
    if (command === revoke && error instanceof CommandError && error.code === 'REFUSED') return false;
    throw error;
  }
}

it('names all that the revocations after a restore would take from the copy', { timeout: 300_000 }, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'later-edits-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [restored, copy] = [join(folder, 'restored.json'), join(folder, 'copy.json')];
  const edits = fc.array(edit, { minLength: 2, maxLength: 4 });
  let doubts = 0;
  const property = fc.property(
    fc.array(allowing, { minLength: 1, maxLength: 3 }),
    edits,
    edits,
    async (first, lost, later) => {
      writeFileSync(restored, '{}');
      for (const options of first) await run({ command: allow, options }, restored);
      copyFileSync(restored, copy);
      for (const one of lost) await run(one, copy);
      const [ofCopy, history] = [linesOf(copy), [linesOf(restored)]];
      for (const one of later) {
        if (await run(one, restored)) await run(one, copy);
        history.unshift(linesOf(restored));
      }
      const found = new LaterEdits();
      for (const lines of history) found.addEarlier(lines);
      const { removed, inDoubt } = found.undoneBy(ofCopy);
      const taken = without(ofCopy, linesOf(copy)).filter((line) => /composeHashes|osImages/.test(line));
      expect(without(taken, [...removed, ...inDoubt])).toEqual([]);
      doubts += without(taken, removed).length;
    },
  );
  await fc.assert(property, { seed: 92, numRuns: 200 });
  expect(doubts).toBeGreaterThan(0);
});

it('doubts no version of an application that has kept another one', () => {
  const [revoked, kept, lost] = ['c1', 'c2', 'c3'].map((hash) => `apps.a1.composeHashes ${hash}`) as [
    string,
    string,
    string,
  ];
  const found = new LaterEdits();
  for (const lines of [[kept], [revoked, kept]]) found.addEarlier(lines);
  expect(found.undoneBy([revoked, kept, lost])).toEqual({ added: [], removed: [revoked], inDoubt: [], leaks: [] });
});

const entry = (...lines: string[]) => ['apps.a1', ...lines.map((line) => `apps.a1.${line}`)];
const list = (name: string, ...values: string[]) => [name, ...values.map((value) => `${name} ${value}`)];
const platforms = (...names: string[]) => list('platforms', ...names);
const inProjects = (...numbers: string[]) => [...platforms('gcp-tdx'), ...list('gcpProjects', ...numbers)];
const devices = (...ids: string[]) => ['allowAnyDevice false', ...ids.map((id) => `devices ${id}`)];

it.each([
  {
    name: 'a platform, if the copy has no list',
    history: [platforms('tdx', 'nitro'), platforms('nitro')],
    copy: [],
    undone: ['- platforms tdx'],
  },
  {
    name: 'a platform, if the restored policy had no list',
    history: [[], platforms('nitro', 'sev-snp')],
    copy: platforms('tdx', 'nitro', 'sev-snp'),
    undone: ['- platforms tdx'],
  },
  {
    name: 'a project, if the copy allows any',
    history: [inProjects('1', '2'), inProjects('2')],
    copy: platforms('gcp-tdx'),
    undone: ['- gcpProjects 1', '+ gcpProjects 2'],
  },
  {
    name: 'a device, if the copy allows any beside its list',
    history: [devices('d1', 'd2'), devices('d2')],
    copy: ['allowAnyDevice true', 'devices d2'],
    undone: ['- devices d1', '- allowAnyDevice true'],
  },
  {
    name: 'a device, if the copy allows any and has no list',
    history: [devices('d1', 'd2'), devices('d2')],
    copy: ['allowAnyDevice true'],
    undone: ['- devices d1', '- allowAnyDevice true', '+ devices d2'],
  },
  {
    name: 'no platform that a revocation has only spelt out',
    history: [[], platforms('nitro')],
    copy: platforms('tdx', 'sev-snp'),
    undone: ['- platforms tdx'],
  },
  { name: 'an empty list', history: [[], platforms()], copy: [], undone: ['- platforms tdx', '- platforms nitro'] },
  {
    name: 'a higher epoch',
    history: [[], ['currentAppEpoch 2']],
    copy: ['currentAppEpoch 1'],
    undone: ['+ currentAppEpoch 2'],
  },
  { name: 'no lower epoch', history: [[], ['currentAppEpoch 1']], copy: ['currentAppEpoch 2'], undone: [] },
  { name: 'nothing, if its list is empty', history: [platforms('tdx'), platforms()], copy: platforms(), undone: [] },
  { name: 'nothing, if no list was narrowed', history: [devices('d1')], copy: ['allowAnyDevice true'], undone: [] },
  {
    name: 'nothing, if the copy excludes GCP',
    history: [inProjects('1', '2'), inProjects('2')],
    copy: platforms('tdx'),
    undone: [],
  },
])('names $name', ({ history, copy, undone }) => {
  const found = new LaterEdits();
  for (const lines of history.toReversed()) found.addEarlier(entry(...lines));
  expect(changedLines(found.undoneBy(entry(...copy))).map((line) => line.replace('apps.a1.', ''))).toEqual(undone);
});

it('asks for a leak to be marked above the epoch of the copy, unless the copy has it', () => {
  const marked = (epoch: number) => [`leak.appEpoch ${epoch}`, 'leak.composeHashes c1', `currentAppEpoch ${epoch + 1}`];
  const found = new LaterEdits();
  for (const lines of [[...marked(0), 'composeHashes c2'], ['composeHashes c1']]) found.addEarlier(entry(...lines));
  expect(found.undoneBy(entry('composeHashes c1', 'composeHashes c3', 'currentAppEpoch 2'))).toEqual({
    leaks: [{ appId: 'a1', to: 3 }],
    added: ['apps.a1.leak.composeHashes c1', 'apps.a1.composeHashes c2'],
    removed: [],
    inDoubt: [],
  });
  for (const epoch of [0, 2])
    expect(found.undoneBy(entry(...marked(epoch), 'composeHashes c2'))).toEqual({
      leaks: [],
      added: [],
      removed: [],
      inDoubt: [],
    });
});

it('says what a refused revocation of several values leaves allowed', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'later-edits-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [policy, listed, gone] = [join(folder, 'policy.json'), 'e1'.repeat(32), 'e2'.repeat(32)];
  writeFileSync(policy, JSON.stringify({ osImages: [listed] }));
  const revokeImages = (...images: string[]) => revoke(undefined, { policy, osImage: images, json: true });
  await expect(revokeImages(gone, listed)).rejects.toThrow(`STILL ALLOWS ${listed}:`);
  await expect(revokeImages(gone)).rejects.not.toThrow('STILL ALLOWS');
  await revokeImages(listed);
  expect(linesOf(policy)).not.toContain(`osImages ${listed}`);
});
