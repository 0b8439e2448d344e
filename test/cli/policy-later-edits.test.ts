// The oracle is `dstack policy revoke` itself: what it takes from the copy, the repair must name.
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { allow, revoke } from '../../src/cli/policy/command.js';
import { loadPolicyFile, without } from '../../src/cli/policy/edit.js';
import { LaterEdits } from '../../src/cli/policy/later-edits.js';
import { CommandError } from '../../src/lib/errors/command-error.js';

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
  const property = fc.asyncProperty(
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
  expect(found.undoneBy([revoked, kept, lost])).toEqual({ added: [], removed: [revoked], inDoubt: [] });
});

it('names a revoked platform although the copy has no list, and so allows every one', () => {
  const [tdx, nitro] = ['apps.a1.platforms tdx', 'apps.a1.platforms nitro'];
  const found = new LaterEdits();
  for (const lines of [[nitro], [tdx, nitro]]) found.addEarlier(lines);
  expect([[], [nitro], [tdx]].map((copy) => found.undoneBy(copy).removed)).toEqual([[tdx], [], [tdx]]);
});
