// Which difference each judge sees. `ra-tls/session.test.ts` shows that a policy can see no other.
import { describe, expect, it } from 'vitest';
import type { RuntimeEvent } from '../../../src/attestation/evidence/attestation.ts';
import { type Judge, machineDifference } from '../../../src/attestation/evidence/same-machine.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { assertOfCertificate } from '../../../src/attestation/ra-tls/session.ts';
import { gcp, nitro, nitroTpm, snp, tdx, verified } from '../../support/kms/callers.ts';

const machines = {
  tdx: await verified(tdx()),
  gcp: await verified(gcp()),
  nitro: await verified(nitro()),
  nitroTpm: await verified(nitroTpm()),
  snp: await verified(snp()),
};

/** A copy with another value at a path such as `platform.report.xfam`. */
function changed<T>(node: T, path: string, value: unknown): T {
  const [key = '', ...rest] = path.split('.');
  const old = node instanceof Map ? node.get(Number(key)) : (node as Record<string, unknown>)[key];
  const next = rest.length === 0 ? value : changed(old, rest.join('.'), value);
  if (node instanceof Map) return new Map(node).set(Number(key), next) as T;
  return Array.isArray(node) ? (node.with(Number(key), next) as T) : { ...node, [key]: next };
}

/** What a policy for keys, a policy for certificates and a verdict see. `-` is nothing, and `~` marks firmware. */
function seen(judged: VerifiedAttestation, proof: VerifiedAttestation): string {
  const seenBy = (judge: Judge): string => {
    const difference = machineDifference(judged, proof, judge);
    return difference === null ? '-' : `${difference.isFirmware ? '~' : ''}${difference.fact}`;
  };
  const all = (['runtime', 'boot-time', 'verdict'] as const).map(seenBy);
  return new Set(all).size === 1 ? String(all[0]) : all.join(' ');
}

const OTHER = new Uint8Array(48).fill(9);
const OTHER_IMAGE = JSON.stringify({ os_image_hash: 'ab'.repeat(32) });

it.each<[keyof typeof machines, path: string, expected: string, value?: unknown]>([
  ['tdx', 'reportData', '-'],
  ['tdx', 'variant', 'teeVariant', 'dstack-gcp-tdx'],
  ['tdx', 'attestation.stack.config', 'osImageHash osImageHash -', OTHER_IMAGE],
  ['tdx', 'platform.ppid', 'deviceId'],
  ['tdx', 'platform.report.tdAttributes', 'tdAttributes'],
  ['tdx', 'platform.report.rtmrs.3', '-'],
  ['tdx', 'tcb', '-', null],
  ['gcp', 'platform.report.rtmrs.2', 'rtmrs'],
  ['gcp', 'platform.tpm.gcpProject', 'gcpProject', '8'],
  ['gcp', 'platform.tpm.pcrs.2', 'mrAggregated'],
  ['gcp', 'platform.tpm.pcrs.14', '-'],
  ['nitro', 'platform.document.moduleId', 'legacyDeviceId', 'another enclave'],
  ['nitro', 'platform.document.pcrs.3', 'pcrs'],
  ['nitro', 'platform.document.pcrs.8', 'pcrs'],
  ['nitro', 'platform.document.pcrs.16', '-'],
  ['nitroTpm', 'platform.document.moduleId', 'deviceId', 'another instance'],
  ['nitroTpm', 'platform.document.platform', 'platform', 'another'],
  ['snp', 'platform.report.vmpl', 'vmpl', 1],
  ['snp', 'platform.report.cpuId.stepping', '~cpuId ~cpuId -', 9],
  ['snp', 'platform.report.cpuId', '~cpuId ~cpuId -', null],
])('on %s, another %s shows: %s', (name, path, expected, value = OTHER) => {
  expect(seen(machines[name], changed(machines[name], path, value))).toBe(expected);
});

it('a machine of another platform is another machine', () => {
  expect(seen(machines.tdx, machines.snp)).toBe('app-id');
});

it('a register that only one of the two has is a difference', () => {
  const [one, none] = [OTHER, undefined].map((value) => changed(machines.nitro, 'platform.document.pcrs.8', value));
  expect(one && none && [seen(one, none), seen(none, one)]).toEqual(['pcrs', 'pcrs']);
});

describe('the events', () => {
  const event = (name: string, text = ''): RuntimeEvent => ({ event: name, payload: Buffer.from(text), version: 2 });
  const [KMS, LOCAL, READY] = [event('key-provider', 'kms'), event('key-provider', 'local'), event('system-ready')];
  const after = (machine: VerifiedAttestation, events: readonly RuntimeEvent[]) => {
    const early = machine.attestation.stack.runtimeEvents.filter((one) => /-id$|^compose-hash$/.test(one.event));
    return changed(machine, 'attestation.stack.runtimeEvents', [...early, ...events]);
  };

  it.each<[string, keyof typeof machines, judged: RuntimeEvent[], proof: RuntimeEvent[], expected: string]>([
    ['are equal', 'tdx', [KMS, READY], [KMS, READY], '-'],
    ['have gone on since the boot began', 'tdx', [], [KMS, READY], '- - key-provider'],
    ['have gone on after the key provider', 'tdx', [KMS], [KMS, READY], '-'],
    ['name another key provider', 'tdx', [KMS], [LOCAL], 'key-provider'],
    ['name a key provider that the ended boot lacks', 'tdx', [READY], [KMS, READY], 'key-provider'],
    ['name another app epoch', 'tdx', [event('app-epoch', '0001')], [event('app-epoch', '0000')], 'app-epoch'],
    ['lack the key provider', 'tdx', [KMS], [], 'key-provider'],
    ['lack one of the application', 'tdx', [READY, event('own')], [READY], 'runtimeEvents - -'],
    ['are unmeasured, and name another key provider', 'nitro', [KMS], [LOCAL], 'key-provider key-provider -'],
  ])('%s', (_, name, judged, proof, expected) => {
    expect(seen(after(machines[name], judged), after(machines[name], proof))).toBe(expected);
  });
});

describe('the firmware', () => {
  const rated = (machine: VerifiedAttestation, tcbStatus: string, ...advisoryIds: string[]) => ({
    ...machine,
    tcbStatus,
    advisoryIds,
  });

  it.each<[keyof typeof machines, judged: string, proof: string, expected: string]>([
    ['tdx', 'OutOfDate', 'UpToDate', '-'],
    ['tdx', 'OutOfDate', 'TDRelaunchAdvised', '-'],
    ['tdx', 'TDRelaunchAdvised', 'OutOfDate', '-'],
    ['tdx', 'UpToDate', 'OutOfDate', '~tcbStatus'],
    ['tdx', 'OutOfDate', 'SWHardeningNeeded', '~tcbStatus'],
    ['snp', '', 'OutOfDate', '- - ~tcbStatus'],
    ['snp', 'OutOfDate', '', '-'],
  ])('of %s, rated "%s" and then "%s", shows: %s', (name, judged, proof, expected) => {
    expect(seen(rated(machines[name], judged), rated(machines[name], proof))).toBe(expected);
  });

  it('may have fewer advisories, and no further one', () => {
    const [one, two] = [rated(machines.tdx, 'OutOfDate', 'A'), rated(machines.tdx, 'OutOfDate', 'A', 'B')];
    expect([seen(two, one), seen(one, two)]).toEqual(['-', '~advisoryIds']);
  });

  it('of SEV-SNP may be newer, name its CPU and be checked for revocation, and not the reverse', () => {
    const both = (path: string, before: unknown, later: unknown): string[] => {
      const [old, updated] = [changed(machines.snp, path, before), changed(machines.snp, path, later)];
      return [seen(old, updated), seen(updated, old)];
    };
    const levels = both('platform.report.launchTcb', Uint8Array.of(3, 3), Uint8Array.of(3, 4));
    expect(levels).toEqual(['-', '~launchTcb ~launchTcb -']);
    expect(both('platform.report.cpuId', null, { family: 0x19 })).toEqual(['-', '~cpuId ~cpuId -']);
    expect(both('platform.revocationChecked', false, true)).toEqual(['-', '~revocationChecked']);
  });

  it('hides no other difference', () => {
    const twin = rated(changed(machines.tdx, 'platform.report.xfam', OTHER), 'OutOfDate');
    expect(seen(machines.tdx, twin)).toBe('xfam');
  });

  it("in a session's certificate is rated again before it counts as a difference, and nothing else is", async () => {
    const [certified, fresh] = [machines.tdx, rated(machines.tdx, 'OutOfDate')];
    await assertOfCertificate(fresh, certified, { verify: async () => fresh });
    await expect(assertOfCertificate(fresh, certified, { verify: async () => certified })).rejects.toThrow('tcbStatus');
    const twin = changed(certified, 'platform.ppid', OTHER);
    await expect(assertOfCertificate(twin, certified, { verify: async () => twin })).rejects.toThrow('deviceId');
  });
});
