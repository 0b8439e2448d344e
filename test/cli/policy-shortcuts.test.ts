// An edit skips the applications that it leaves alone. Each shortcut is compared with a way that skips nothing.
import { hash } from 'node:crypto';
import { applyEdits, findNodeAtLocation, type FormattingOptions, modify, parseTree } from 'jsonc-parser';
import { expect, it, vi } from 'vitest';
import { PolicyDocument } from '../../src/cli/policy/document.ts';
import { without } from '../../src/cli/policy/edit.ts';
import { type ChangedValue, editedText } from '../../src/cli/policy/edited-text.ts';
import { contentHash } from '../../src/kms/authorization/revision.ts';
import { partsOfExcerpt, POLICY_FORMAT } from '../../src/kms/policy/file/policy-format.ts';
import { linesChanged } from '../../src/lib/config/watched-json-file.ts';
import { isJsonObject } from '../../src/lib/encoding/json-fields.ts';
import { tryRead } from '../../src/lib/errors/format-error.ts';
import { PolicyTexts } from '../support/policy-texts.ts';

vi.mock('jsonc-parser', async (original) => {
  const library = await original<{ modify: typeof modify }>();
  return { ...library, modify: vi.fn(library.modify) };
});

const SEEDS = Array.from({ length: 200 }, (_, seed) => seed);
const [A, B] = ['aa'.repeat(20), 'bb'.repeat(20)];

function modified(text: string, { path, value }: ChangedValue, formattingOptions: FormattingOptions): string {
  const getInsertionIndex = (names: string[]): number => (path[0] === 'revision' ? 0 : names.length);
  return applyEdits(text, modify(text, [...path], value, { formattingOptions, getInsertionIndex }));
}

/** The library finds each existing entry, and gets the whole text for every other change. */
function editedPlainly(text: string, changes: readonly ChangedValue[]): string {
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? '  ';
  const layout = {
    insertSpaces: !indent.includes('\t'),
    tabSize: indent.length,
    eol: /\r\n|\r|\n/.exec(text)?.[0] ?? '\n',
  };
  const root = parseTree(text);
  const byEntry = Map.groupBy(changes, ({ path }) => {
    const node = root && path.length > 2 ? findNodeAtLocation(root, path.slice(0, 2)) : undefined;
    return node?.type === 'object' ? node : undefined;
  });
  let edited = text;
  for (const entry of [...byEntry.keys()].filter((one) => one !== undefined).toSorted((a, b) => b.offset - a.offset)) {
    const [start, end] = [entry.offset, entry.offset + entry.length];
    let own = (/[\r\n]([ \t]*)[^\r\n]*$/.exec(text.slice(0, start).slice(-256))?.[1] ?? '') + text.slice(start, end);
    for (const { path, value } of byEntry.get(entry) ?? []) own = modified(own, { path: path.slice(2), value }, layout);
    edited = edited.slice(0, start) + own.trimStart() + edited.slice(end);
  }
  return (byEntry.get(undefined) ?? []).reduce((all, change) => modified(all, change, layout), edited);
}

function outcomeOf(write: () => string): string {
  try {
    return write();
  } catch (error) {
    return String(error);
  }
}

it('every layout gets the bytes that the library writes when it sees the whole text', () => {
  for (const seed of SEEDS) {
    const texts = new PolicyTexts(seed);
    const [text, changes] = [texts.text(), texts.changes()];
    const written = outcomeOf(() => editedText(text, changes, null));
    expect(written, `seed ${seed}`).toBe(outcomeOf(() => editedPlainly(text, changes)));
  }
});

it('an edited policy has the entries, changed lines and hash of one that is read for the first time', () => {
  const sorted = (_key: string, value: unknown): unknown =>
    isJsonObject(value) ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))) : value;
  for (const seed of SEEDS.slice(0, 60)) {
    const texts = new PolicyTexts(seed);
    const policy = new PolicyDocument(texts.text());
    const before = policy.review();
    for (const { path, value } of texts.changes()) {
      policy.apps(A);
      tryRead(() => policy.set(path, value));
    }
    const [after, json] = [policy.review(), policy.get([]) as object];
    const fresh = partsOfExcerpt(json);
    expect(after.parts, `seed ${seed}`).toEqual(fresh);
    expect(after.problems, `seed ${seed}`).toEqual(POLICY_FORMAT.understand(json).problems);
    for (const [id, entry] of fresh.apps ?? [])
      expect(policy.excerpt(id), `seed ${seed}`).toEqual({ ...fresh, apps: new Map([[id, entry]]) });
    expect(linesChanged(POLICY_FORMAT, before.parts, after.parts), `seed ${seed}`).toEqual({
      added: without(after.lines, before.lines),
      removed: without(before.lines, after.lines),
    });
    const content = JSON.stringify({ ...json, revision: undefined, lineage: undefined }, sorted);
    expect(contentHash(json), `seed ${seed}`).toBe(hash('sha256', content));
  }
});

it('only the entries of the last policy are kept, and only a changed one is read again', () => {
  const read = (apps: object) => POLICY_FORMAT.understand(structuredClone({ apps })).parts.apps;
  const first = read({ [A]: { minimumGpus: 1 }, [B]: { minimumGpus: 2 } });
  const second = read({ [A]: { minimumGpus: 1 }, [B]: { minimumGpus: 3 } });
  expect(second?.get(A)).toBe(first?.get(A));
  expect(second?.get(B)).toMatchObject({ minimumGpus: 3 });
  expect(read({ [B]: { minimumGpus: 2 } })?.get(B)).not.toBe(first?.get(B));
});

it('a kept entry does not pass for one that is only written alike, or that the rest of the policy refuses', () => {
  const entryIn = (entry: string, rest = ''): unknown =>
    new PolicyDocument(`{ ${rest} "apps": { "${A}": ${entry} } }`).review().parts.apps?.get(A);
  entryIn('{ "launchTickets": null }');
  expect(entryIn('{ "launchTickets": 1e999 }')).toMatch(/launchTickets/);
  const root = '{ "caPubkey": "01", "k256Pubkey": "02" }';
  expect(entryIn('{ "rootEpoch": 1 }', `"rootEpochs": [${root}, ${root}],`)).toMatchObject({ rootEpoch: 1 });
  expect(entryIn('{ "rootEpoch": 1 }', `"rootEpochs": [${root}],`)).toMatch(/must be the index/);
});

it('a new number is reviewed if it spoils or repairs the policy', () => {
  const policy = new PolicyDocument('{ "revision": 1 }');
  const problemsAfter = (revision: number): number => {
    policy.set(['revision'], revision);
    return policy.review().problems.length;
  };
  expect([2, 0, 3].map(problemsAfter)).toEqual([0, 1, 0]);
});

it('a member named __proto__ counts for the hash', () => {
  expect(contentHash(JSON.parse('{ "b": 1, "__proto__": { "a": 2 } }'))).toBe(
    hash('sha256', '{"__proto__":{"a":2},"b":1}'),
  );
});

it('the library sees only a few entries, however many there are and however many are added', async () => {
  const ids = Array.from({ length: 1_100 }, (_, number) => String(number).padStart(40, 'a'));
  const policyOf = (some: readonly string[], rest = {}): string =>
    JSON.stringify({ ...rest, apps: Object.fromEntries(some.map((id) => [id, { rootEpoch: 0 }])) }, null, 2);
  const changes = [
    ...ids.slice(1_000).map((id) => ({ path: ['apps', id], value: { rootEpoch: 0 } })),
    { path: ['revision'], value: 1 },
  ];
  const expected = policyOf(ids, { revision: 1 });
  // Another file may have loaded the module with the real library.
  const mocked = await import(String('../../src/cli/policy/edited-text.ts?mocked'));
  vi.mocked(modify).mockClear();
  expect(mocked.editedText(policyOf(ids.slice(0, 1_000)), changes, JSON.parse(expected))).toBe(expected);
  expect(modify).toHaveBeenCalled();
  expect(Math.max(...vi.mocked(modify).mock.calls.map(([text]) => text.length))).toBeLessThan(2_000);
});
