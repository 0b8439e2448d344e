import { describe, expect, it } from 'vitest';
import { contentHash, readRevision, revisionOf, writeRevision } from '../../../src/kms/authorization/revision.ts';
import { SeenRevision } from '../../../src/kms/policy/seen-revision.ts';
import { PolicyWentBack } from '../../../src/lib/errors/policy-error.ts';
import { SILENT } from '../../../src/lib/log/log.ts';

const at = (number: number, content = 'aa') => ({ number, hash: content.repeat(32) });

function having(revision = at(5)): SeenRevision {
  const seen = new SeenRevision('file', SILENT);
  seen.accept(revision);
  return seen;
}

describe('after revision 5', () => {
  it.each([
    ['the same', at(5)],
    ['a later one of a file', at(9, 'bb')],
    ['one that descends from it', { ...at(6, 'bb'), follows: 5 }],
  ])('%s is accepted', (_, offered) => {
    const seen = having();
    seen.accept(offered);
    expect([seen.highest.number, seen.isRefusing]).toEqual([offered.number, false]);
  });

  it.each([
    ['none', { number: 0, hash: '' }],
    ['a lower one', at(4)],
    ['other content', at(5, 'bb')],
    ['a later one of another history', { ...at(6, 'bb'), follows: null }],
    ['a later one that follows another', { ...at(6, 'bb'), follows: 4 }],
  ])('%s is refused, until revision 5 is back', (_, offered) => {
    const seen = having();
    expect(() => seen.accept(offered)).toThrow(PolicyWentBack);
    expect(() => seen.accept(offered)).toThrow('[POLICY_LACKS_REVISION revision=5]');
    expect([seen.highest, seen.isRefusing]).toEqual([at(5), true]);
    seen.accept(at(5));
    expect(seen.isRefusing).toBe(false);
  });
});

it('an answer that a later one has overtaken is accepted, and changes nothing', () => {
  const seen = having();
  const asked = seen.highest;
  seen.accept(at(7, 'cc'), asked);
  seen.accept(at(6, 'bb'), asked);
  // Nothing shows that this one descends from revision 7.
  seen.accept({ ...at(8, 'dd'), follows: 5 }, asked);
  expect(seen.highest).toEqual(at(7, 'cc'));
  expect(() => seen.accept(at(7, 'ee'), asked)).toThrow('other content');
});

it('the last eight refused revisions are kept, until an answer is accepted', () => {
  const seen = having(at(20));
  for (let number = 1; number < 10; number++) expect(() => seen.accept(at(number))).toThrow(PolicyWentBack);
  expect(seen.ofService.map(({ number }) => number)).toEqual([2, 3, 4, 5, 6, 7, 8, 9]);
  seen.accept(at(20));
  expect(seen.ofService).toEqual([]);
});

it('a first request has no header to drop', () => {
  const seen = new SeenRevision('service', SILENT);
  seen.accept({ ...at(5), follows: null, told: false });
  expect(seen.warnings()).toEqual([]);
});

it('the record replaces what was seen before it was read', () => {
  const seen = having(at(9));
  seen.resume(at(5, 'bb'), async () => undefined);
  expect(() => seen.accept({ ...at(9), follows: null })).toThrow(PolicyWentBack);
});

it('a failed write is a warning, refuses as before, and is repeated', async () => {
  const [seen, written] = [having(), [] as number[]];
  let isFull = true;
  seen.resume(undefined, async ({ number }) => {
    if (isFull) throw new Error('no space');
    written.push(number);
  });
  await seen.written();
  expect(seen.warnings()).toMatchObject([{ status: 'warning', detail: 'no space' }]);
  expect(() => seen.accept(at(4))).toThrow(PolicyWentBack);
  isFull = false;
  seen.write();
  await expect.poll(() => seen.warnings()).toEqual([]);
  expect(written).toEqual([5]);
});

it('a disk that hangs holds no decision up for good', async () => {
  const seen = having();
  seen.resume(undefined, () => new Promise(() => undefined));
  await expect(seen.written()).resolves.toBeUndefined();
});

it('the hash depends on the content alone', () => {
  const hash = contentHash({ a: [1, 2], b: { c: 1, d: 2 } });
  expect(revisionOf({ b: { d: 2, c: 1 }, revision: 3, basedOn: 'x', a: [1, 2] })).toEqual({ number: 3, hash });
  expect(contentHash({ a: [2, 1], b: { c: 1, d: 2 } })).not.toBe(hash);
  expect(contentHash({})).toBe('44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a');
});

it('a header has exactly one form', () => {
  expect(readRevision(writeRevision(at(5)))).toEqual(at(5));
  for (const text of [undefined, '', '5', writeRevision(at(0)), writeRevision(at(2 ** 32)), writeRevision(at(5, 'AA'))])
    expect(readRevision(text)).toBeNull();
});
