import { describe, expect, it } from 'vitest';
import * as fc from 'fast-check';
import { FairLanes, NestedLanes } from '../../../src/lib/async/fair-lanes.ts';

function filled(items: readonly string[]): FairLanes<string> {
  const lanes = new FairLanes<string>();
  for (const item of items) lanes.add(item.slice(0, 1), item);
  return lanes;
}

function drained(lanes: FairLanes<string>): string[] {
  const taken: string[] = [];
  for (let item = lanes.take(); item !== undefined; item = lanes.take()) taken.push(item);
  return taken;
}

describe('FairLanes', () => {
  it('takes turns between lanes and keeps the order within one', () => {
    expect(drained(filled(['a1', 'a2', 'a3', 'b1', 'b2', 'c1']))).toEqual(['a1', 'b1', 'c1', 'a2', 'b2', 'a3']);
  });

  it('forgets an item that left, and its lane with the last', () => {
    const lanes = filled(['a1', 'b1', 'a2']);
    lanes.remove('a', 'a1');
    lanes.remove('b', 'b1');
    lanes.remove('b', 'never there');
    expect(lanes.size).toBe(1);
    expect(drained(lanes)).toEqual(['a2']);
  });

  it('knows who would be taken before a newcomer', async () => {
    const step = fc.oneof(fc.constantFrom('a', 'b', 'c', 'd'), fc.constant(null));
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 30 }), fc.constantFrom('a', 'b', 'c', 'd'), (steps, lane) => {
        const lanes = new FairLanes<string>();
        for (const [at, name] of steps.entries()) {
          if (name === null) lanes.take();
          else lanes.add(name, `${name}${at}`);
        }
        const ahead = lanes.ahead(lane);
        lanes.add(lane, 'newcomer');
        expect(drained(lanes).indexOf('newcomer')).toBe(ahead);
      }),
    );
  });
});

describe('NestedLanes', () => {
  const path = fc.constantFrom(['p'], ['q'], ['s', 'a', '1'], ['s', 'a', '2'], ['s', 'b', '1']);
  const step = fc.tuple(fc.constantFrom('add', 'add', 'take', 'remove'), path);

  it('knows who would be taken before a newcomer, and gives out each item that stays once', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), path, path, (steps, lane, [served]) => {
        const lanes = new NestedLanes<number>();
        const waiting = new Map<number | undefined, readonly string[]>();
        for (const [at, [action, where]] of steps.entries()) {
          if (action === 'take') waiting.delete(lanes.take());
          else if (action === 'add') {
            lanes.add(where, at);
            waiting.set(at, where);
          } else {
            const isThere = waiting.get(at - 1)?.join() === where.join() && waiting.delete(at - 1);
            expect(lanes.remove(where, at - 1)).toBe(isThere);
          }
        }
        const ahead = lanes.ahead(lane, served);
        lanes.add(lane, -1);
        const taken = Array.from({ length: lanes.size }, (_, at) => lanes.take(at === 0 ? served : undefined));
        expect([taken.indexOf(-1), new Set(taken)]).toEqual([ahead, new Set([...waiting.keys(), -1])]);
      }),
    );
  });
});
