import { describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { RefusalList } from '../../../src/kms/status/refusal-list.ts';
import type { Refusal } from '../../../src/kms/status/explain-refusal.ts';

const info: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: 'a1',
  osImageHash: '05',
  mrSystem: 'b2',
  appId: 'real',
  composeHash: 'c0',
  instanceId: '',
  deviceId: 'dd',
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};
const NOT_REGISTERED = { code: 'NOT_REGISTERED', text: 'app not registered' };

function refusal(machine: string, more: Partial<BootInfo> = {}, as: Refusal['as'] = 'app'): Refusal {
  return { as, machine, info: { ...info, ...more }, reasons: [NOT_REGISTERED], changes: [] };
}

describe('the list of refused machines', () => {
  it('has one entry for equal refusals, with count and times, the last one first', () => {
    const list = new RefusalList();
    expect(list.add(refusal('one'), 10)).toBe(true);
    expect(list.add(refusal('two'), 11)).toBe(true);
    // Another instance of the same application.
    expect(list.add(refusal('one', { mrAggregated: 'a2', instanceId: '01' }), 12)).toBe(false);
    expect(list.entries).toMatchObject([
      { machine: 'one', count: 2, firstAt: 10, lastAt: 12 },
      { machine: 'two', count: 1, firstAt: 11, lastAt: 11 },
    ]);
    expect(
      list.add({ ...refusal('one'), reasons: [{ ...NOT_REGISTERED, text: 'compose hash not allowed' }] }, 13),
    ).toBe(true);
    expect(list.entries).toHaveLength(2);
  });

  it('tells replicas apart by their measurement', () => {
    const list = new RefusalList();
    for (const mrAggregated of ['a1', 'a2']) list.add(refusal('one', { mrAggregated }, 'kms'), 1);
    expect(list.entries).toHaveLength(2);
  });

  it('keeps the entries of others when a machine claims to be thousands of applications', () => {
    const list = new RefusalList();
    list.add(refusal('honest'), 1);
    for (let app = 0; app < 5_000; app++) list.add(refusal('stranger', { appId: `${app}` }), 2);
    expect(list.entries.filter(({ machine }) => machine === 'stranger')).toHaveLength(64);
    expect(list.entries.at(-1)).toMatchObject({ machine: 'honest' });
  });

  it('keeps the applications of a machine when one of them fills its share', () => {
    const list = new RefusalList();
    list.add(refusal('shared'), 1);
    for (let hash = 0; hash < 5_000; hash++) list.add(refusal('shared', { appId: 'noisy', osImageHash: `${hash}` }), 2);
    expect(list.entries).toHaveLength(64);
    expect(list.entries.at(-1)).toMatchObject({ info: { appId: 'real' } });
  });

  it('is bounded, and takes from whoever has most', () => {
    const list = new RefusalList();
    list.add(refusal('honest'), 1);
    for (let app = 0; app < 60; app++)
      for (let machine = 0; machine < 20; machine++) list.add(refusal(`stranger ${machine}`, { appId: `${app}` }), 2);
    expect(list.entries).toHaveLength(256);
    expect(list.entries.at(-1)).toMatchObject({ machine: 'honest' });
  });
});
