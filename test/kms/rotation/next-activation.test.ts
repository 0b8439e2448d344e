import { expect, it } from 'vitest';
import { NO_EPOCH_LOGS } from '../../../src/kms/audit/epoch-log-files.ts';
import { NextActivation } from '../../../src/kms/rotation/next-activation.ts';
import { holding, registryOf } from '../../support/kms/held-roots.ts';

async function preparing(held: string) {
  const kms = await holding(held);
  const audit = { reserved: new Set<number>(), isFull: false, pinning: [] as string[] };
  const logs = {
    ...NO_EPOCH_LOGS,
    async reserve(epoch: number) {
      if (audit.isFull) throw new Error('full');
      audit.reserved.add(epoch);
    },
    release: async (epoch: number) => void audit.reserved.delete(epoch),
    appsHeldTo: async () => audit.pinning,
  };
  return { ...kms, audit, next: new NextActivation(kms.live, logs, kms.disk) };
}

it('holds room for the records of each pending root, until it is discarded', async () => {
  const { next, live, audit, disk } = await preparing('A|BC');
  const room = () => [...audit.reserved, disk.isReserved];
  expect(next.problems).toEqual([]);
  await next.prepare();
  expect(room()).toEqual([1, 2, true]);
  await live.discard(2);
  await next.release(2);
  expect(room()).toEqual([1, true]);
  await live.activate(registryOf('AB'));
  await next.release(1);
  expect(room()).toEqual([1, false]);
});

it('reports a lack of room once, and not for other roots than it was found with', async () => {
  const { next, live, audit } = await preparing('A|BC');
  audit.isFull = true;
  await next.prepare();
  expect(next.problems).toEqual([expect.stringContaining('no room for the records of root epoch 1')]);
  await live.activate(registryOf('ABC'));
  expect(next.problems).toEqual([]);
});

it('names the applications that the ninth rotation locks out, and searches the log again only when asked', async () => {
  const { next, live, audit } = await preparing('ABCDEFGH|IJ');
  audit.pinning = [...'abcdef'];
  await next.prepare();
  const problem = expect.stringMatching(
    /^activating root epoch 9 .* pin root epoch 0, .* shows that a, b, c, d, e and 1 more pinned that root: .* that of epoch 7,/,
  );
  expect(next.problems).toEqual([problem]);
  expect(await next.notes(live.keyring)).toEqual([expect.stringContaining('pin root epoch 0 cannot connect')]);
  audit.pinning = [];
  await next.prepare();
  expect(next.problems).toEqual([problem]);
  await next.prepare(true);
  expect(next.problems).toEqual([]);
  audit.pinning = [...'abcde'];
  await live.activate(registryOf('ABCDEFGHI'));
  await next.prepare();
  expect(next.problems).toEqual([expect.stringContaining('shows that a, b, c, d, e pinned that root')]);
});
