import { X509Certificate } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { DerivedKey, DstackClient } from '../../sdk/typescript/src/index.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { fixtureKeys, hex } from '../support/agent-fixture.ts';
import { startAgent } from '../support/running-agent.ts';

async function connect(): Promise<DstackClient> {
  return new DstackClient((await startAgent()).directory.dstackSock);
}

describe('DstackClient with a guest agent', () => {
  it('gets keys as bytes that also have the fields of the published SDK', async () => {
    const client = await connect();
    const key = await client.getKey('/test/path', 'test-purpose');
    expect(hex(key)).toBe('b9fbb7171185c421c58610a2acba8ceae93623ae47815618cbad1e98fc042cb7');
    expect([key.length, hex(key.key)]).toEqual([32, hex(key)]);
    expect(key.signature_chain.map(({ length }) => length)).toEqual([65, fixtureKeys().k256Signature.length]);
    expect(key.slice(0, 4)).not.toBeInstanceOf(DerivedKey);
    expect(hex(await client.getKey('/test/path', '', 'ed25519'))).toBe(hex(key));
  });

  it('refuses an algorithm in place of the purpose, which would give another key than the v1 API', async () => {
    await expect(new DstackClient().getKey('wallet', 'ed25519')).rejects.toThrow('use DstackClientV1');
  });

  it('gets a TLS key with the names and usages asked for', async () => {
    const client = await connect();
    const options = { subject: 'a.example', altNames: ['a.example', '10.0.0.5'], usageClientAuth: true };
    const notAfter = Math.floor(Date.now() / 1000) + 3600;
    const tls = await client.getTlsKey({ ...options, usageRaTls: true, notAfter });
    const leaf = new X509Certificate(tls.certificate_chain[0] ?? '');
    expect([leaf.subject, leaf.subjectAltName]).toEqual(['CN=a.example', 'DNS:a.example, IP Address:10.0.0.5']);
    expect(leaf.keyUsage).toEqual(['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2']);
    expect(Date.parse(leaf.validTo) / 1000).toBe(notAfter);
    expect(tls.asUint8Array()[0]).toBe(0x30);
    expect(tls.asUint8Array(32)).toHaveLength(32);
  });

  it('gets evidence over the data it was given', async () => {
    const client = await connect();
    const quote = await client.getQuote('challenge');
    expect(quote.report_data).toBe(Buffer.from('challenge').toString('hex').padEnd(128, '0'));
    expect(quote.quote).toContain(quote.report_data);
    const { tcb_info: tcb } = await client.info();
    expect(quote.replayRtmrs()).toEqual([tcb.rtmr0, tcb.rtmr1, tcb.rtmr2, tcb.rtmr3]);
    const { attestation } = await client.attest(Buffer.from('challenge'));
    expect(hex(decodeAttestation(Uint8Array.from(Buffer.from(attestation, 'hex'))).stack.reportData)).toBe(
      quote.report_data,
    );
  });

  it('signs, and verifies signatures', async () => {
    const client = await connect();
    const { signature, signature_chain: chain, public_key: publicKey } = await client.sign('ed25519', 'message');
    expect([signature.length, chain.length, publicKey.length]).toEqual([64, 3, 32]);
    expect(await client.verify('ed25519', 'message', signature, publicKey)).toEqual({ valid: true });
    await expect(client.verify('ed25519', 'other', signature, publicKey)).rejects.toMatchObject({
      code: 'INVALID_SIGNATURE',
    });
  });

  it('describes the application, measures events, and names the version', async () => {
    const client = await connect();
    await client.emitEvent('started', 'payload');
    const info = await client.info();
    expect(info.app_name).toBe('test-app');
    expect(JSON.parse(info.tcb_info.app_compose)).toMatchObject({ name: 'test-app' });
    const event = { event: 'started', event_payload: Buffer.from('payload').toString('hex') };
    expect(info.tcb_info.event_log.at(-1)).toMatchObject(event);
    expect((await client.version()).version).toMatch(/^\d+\.\d+\.\d+/);
    expect(await client.gpuInfo()).toEqual({ attestation: '' });
    expect(await client.isReachable()).toBe(true);
  });

  it('passes a refusal on with the code of the agent', async () => {
    const client = await connect();
    await expect(client.getQuote('x'.repeat(65))).rejects.toMatchObject({
      name: 'DstackError',
      code: 'INVALID_ARGUMENT',
      message: expect.stringContaining('too long') as string,
    });
  });
});
