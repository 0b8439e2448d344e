import { spawnSync } from 'node:child_process';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { TickQueue } from '../../../src/lib/async/tick-queue.ts';

test('tasks are done in order, one a turn of the event loop, and the loop may rest between bursts', async () => {
  const turns = new TickQueue();
  const done: number[] = [];
  for (let i = 0; i < 5; i++) turns.add(() => done.push(i));
  expect(done).toEqual([]);
  for (let turn = 0; turn < 5; turn++) {
    await nextTurn();
    expect(done.length).toBeLessThanOrEqual(turn + 2);
  }
  await nextTurn();
  expect(done).toEqual([0, 1, 2, 3, 4]);
  turns.add(() => done.push(5));
  await nextTurn();
  await nextTurn();
  expect(done.at(-1)).toBe(5);
});

test('a queue for several tasks a turn does that many, in order, also after it was empty', async () => {
  const turns = new TickQueue(3);
  for (let burst = 0; burst < 2; burst++) {
    const done: number[] = [];
    for (let i = 0; i < 7; i++) turns.add(() => done.push(i));
    const counts: number[] = [];
    while (counts.length < 4) counts.push(await nextTurn().then(() => done.length));
    expect(counts).toEqual([3, 6, 7, 7]);
    expect(done).toEqual([0, 1, 2, 3, 4, 5, 6]);
  }
});

test('a task that throws all the same takes their turn from no others', () => {
  const script = `import { TickQueue } from "${new URL('../../../dist/src/lib/async/tick-queue.js', import.meta.url)}";
    process.on('uncaughtException', () => console.log('thrown'));
    const turns = new TickQueue();
    turns.add(() => { throw new Error('a mistake'); });
    turns.add(() => { console.log('second'); setImmediate(() => turns.add(() => console.log('third'))); });`;
  expect(spawnSync(process.execPath, ['--input-type=module', '-e', script], { encoding: 'utf8' }).stdout).toBe(
    'thrown\nsecond\nthird\n',
  );
});
