import { describe, expect, it } from 'vitest';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { createInfo } from '../../../src/guest-agent/info.ts';
import { createQuoter } from '../../../src/guest-agent/quote.ts';
import { fixtureEvidence, hex } from '../../support/agent-fixture.ts';
import { capture } from '../../support/conformance.ts';

/** Wraps `source` and counts its attestations. */
function counted(source: EvidenceSource): { evidence: EvidenceSource; count: () => number } {
  let count = 0;
  const attest: EvidenceSource['attest'] = (reportData, options) => {
    count += 1;
    return source.attest(reportData, options);
  };
  return { evidence: { ...source, attest }, count: () => count };
}

describe('createQuoter', () => {
  it('answers in the form of the simulator where it is one', async () => {
    const quoter = createQuoter({
      evidence: fixtureEvidence(capture('guest-agent/attestation.bin')),
      vmConfig: '',
      simulatorForm: true,
    });
    const answer = await quoter.getQuote(new Uint8Array(64));
    expect(decodeAttestation(answer.attestation).wire).toBe('v1');
    expect(JSON.parse(answer.eventLog)).toHaveLength(33);
    expect(Buffer.from(await quoter.attest(new Uint8Array(64)))).toEqual(
      Buffer.from(capture('guest-agent/attestation.bin')),
    );
  });
});

describe('createInfo', () => {
  const describeInstance = (
    source: EvidenceSource,
    state = { now: 0, generation: 0 },
  ): { get: ReturnType<typeof createInfo>; count: () => number; state: { now: number; generation: number } } => {
    const { evidence, count } = counted(source);
    const compose = { name: 'guest-agent', text: '{"a": 1}', hash: new Uint8Array(32) };
    const get = createInfo({
      evidence,
      compose,
      vmConfig: 'v',
      cloudVendor: 'c',
      cloudProduct: 'p',
      appCert: () => 'cert',
      now: () => state.now,
      generation: () => state.generation,
    });
    return { get, count, state };
  };

  // notes/sdk-contract.md section 12.2
  it('reads the identity of the recorded instance out of its evidence', async () => {
    const info = await describeInstance(fixtureEvidence(capture('guest-agent/attestation.bin'))).get();
    expect(hex(info.app.appId)).toBe('5bb4ff9a3837357f19dc176407a5709c62eb6c56');
    expect(hex(info.app.instanceId)).toBe('1691ed1b47506cad7d08834668691d88246f5b1f');
    expect(hex(info.app.composeHash)).toBe('c143116fef3940e7f776bfc0919c256232ae5338a6e948c96b711e0b2383483a');
    expect(hex(info.app.osImageHash)).toBe('e61be43dd1cc6a6f5edefd7c51b608983780839b0000ce60dd99737dcffe09b9');
    expect(hex(info.app.mrAggregated)).toBe('85334a62c97d0f8bf82d0245d31b539d17a2d7c258e2a13efc928aaea0e107cb');
    expect(hex(info.app.deviceId)).toBe('c07347d88ac7ef3d42d02ceb80a0e3ac66981cf7382f72d0692ec591ea58cf1f');
    expect(JSON.parse(info.keyProviderInfo)).toMatchObject({ name: 'kms' });
    const tcb = JSON.parse(info.tcbInfo) as Record<string, unknown>;
    expect(Object.keys(tcb)).toEqual([
      'mrtd',
      'rtmr0',
      'rtmr1',
      'rtmr2',
      'rtmr3',
      'mr_aggregated',
      'os_image_hash',
      'compose_hash',
      'device_id',
      'event_log',
      'app_compose',
      'development',
    ]);
    expect(tcb['mrtd']).toMatch(/^e53236d4.*5822$/);
    expect(tcb['rtmr3']).toMatch(/^f28a1490.*fadf$/);
    expect(tcb['app_compose']).toBe('{"a": 1}');
    expect((tcb['event_log'] as { digest: string }[]).every(({ digest }) => digest.length === 96)).toBe(true);
    expect(info.tcbInfo).toContain('\n  "mrtd"');
  });
});
