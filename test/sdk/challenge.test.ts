import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../sdk/typescript/src/index.ts';
import { judgeEvidence, recordedSources } from '../../src/attestation/index.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { PLATFORMS, startMachine } from '../support/cli/machines.ts';
import * as development from '../support/development-kms.ts';
import { startFakeServer } from '../support/http-fake.ts';
import { portOf } from '../support/recorded-kms.ts';
import { agentDirectory, call, startAgent } from '../support/running-agent.ts';
import { createRootedKms } from '../support/kms/first-root.ts';
import { oneCheck } from '../support/verifier/one-check.ts';

describe.each(PLATFORMS)('on %s', (platform) => {
  it("the library accepts the SDK's and the agent's answer for their challenge only", async () => {
    const { agent, trust, url } = await startMachine(platform);
    const challenge = randomBytes(32);
    const socket = agent.directory.dstackSock;
    const answers = [
      await new DstackClient(socket).answerChallenge(hex(challenge)),
      await new DstackClient(socket).answerChallenge(`0x${hex(challenge).toUpperCase()}`),
      await new DstackClientV1(socket).answerChallenge(challenge),
      (await call(null, `${url}/attestation?challenge=${hex(challenge)}`)).json,
    ];
    const roots = trust.roots.map((path) => readFileSync(path));
    const sources = recordedSources(readFileSync(String(trust.collateral), 'utf8'));
    for (const answer of answers) {
      const codeFor = async (expected: Uint8Array | string): Promise<string | undefined> => {
        const options = { at: new Date(), roots, sources, expected: { challenge: expected } };
        return (await judgeEvidence(Buffer.from(JSON.stringify(answer)), oneCheck(options))).refusal?.code;
      };
      expect([await codeFor(challenge), await codeFor(hex(challenge))]).toEqual([undefined, undefined]);
      expect(await codeFor(randomBytes(32))).toBe('REPORT_DATA_MISMATCH');
      expect(await codeFor(Buffer.concat([challenge, Buffer.alloc(1)]))).toBe('REPORT_DATA_MISMATCH');
    }
  });
});

it("tells a caller's mistake from an outage", async () => {
  const client = new DstackClient(agentDirectory().dstackSock);
  const malformed = [
    undefined,
    null,
    '',
    '0x',
    'abc',
    'xy',
    'ab\n',
    ' ab',
    '00'.repeat(65),
    new Uint8Array(65),
    ['ab'],
    12,
  ];
  for (const challenge of malformed)
    await expect(client.answerChallenge(challenge as string)).rejects.toMatchObject({ code: 'INVALID_CHALLENGE' });
  // More often than there are places: a failed call gives its place back.
  for (let i = 0; i < 6; i++)
    await expect(client.answerChallenge('00'.repeat(64))).rejects.toMatchObject({ code: 'UNREACHABLE' });
});

it("a flood of challenges leaves room for the application's own evidence", async () => {
  const socket = agentDirectory().dstackSock;
  const waiting: (() => void)[] = [];
  const slow = await startFakeServer(socket);
  onTestFinished(slow.close);
  slow.respond = (_, response, body) =>
    void waiting.push(() =>
      response.end(JSON.stringify({ attestation: JSON.parse(body).report_data.padEnd(128, '0') })),
    );
  const flood = Promise.allSettled(
    Array.from({ length: 100 }, () => new DstackClient(socket).answerChallenge(randomBytes(32))),
  );
  const own = new DstackClient(socket).attest('own');
  await vi.waitFor(() => expect(waiting).toHaveLength(5), { timeout: 30_000 });
  for (const answer of waiting) answer();
  expect(await own).toEqual({ attestation: '6f776e'.padEnd(128, '0') });
  const codes = (await flood).map((result) => (result.status === 'fulfilled' ? 'answered' : result.reason.code));
  expect(codes).toEqual([...Array(4).fill('answered'), ...Array(96).fill('RESOURCE_EXHAUSTED')]);
});

it("where proofs are waived, a caller who chooses the attested bytes gets the application's keys, and none through answerChallenge", async () => {
  const { IMAGE, SEED, attestedClient, clock, configOf, createWorkspace, machineOf, testApp } = development;
  const { directory } = await startAgent(
    { sysConfig: { vm_config: JSON.stringify({ os_image_hash: hex(IMAGE) }) } },
    { default: { core: { simulator: { mock_attestation_seed: hex(SEED) } } } },
  );
  const client = new DstackClient(directory.dstackSock);
  const info = await client.info();
  const workspace = createWorkspace();
  const apps = {
    [info.app_id]: { composeHashes: [info.compose_hash], allowAnyDevice: true, insecureKeysWithoutProof: true },
  };
  writeFileSync(workspace.policyFile, JSON.stringify({ osImages: [hex(IMAGE)], apps }));
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  const kms = createRootedKms(configOf(workspace, { insecure_skip_self_authorization: true, onboard }), { clock });
  onTestFinished(() => kms.stop(500));
  await kms.start();

  /** The stranger has no TEE: the evidence for their TLS key is whatever the endpoint answers to its hash. */
  async function keysThrough(endpoint: (challenge: Uint8Array) => Promise<{ attestation: string }>): Promise<unknown> {
    const attest = async (data: Uint8Array) =>
      decodeAttestation(Buffer.from((await endpoint(data)).attestation, 'hex'));
    const stranger = await attestedClient(portOf(kms), { ...machineOf(testApp('unused')), attest });
    onTestFinished(() => stranger.close());
    return (await stranger.call('GetAppKey', { api_version: 1, vm_config: info.vm_config })).json();
  }

  expect(await keysThrough((challenge) => client.attest(challenge))).toHaveProperty('k256_key');
  const refusal = await keysThrough((challenge) => client.answerChallenge(challenge));
  expect(refusal).not.toHaveProperty('k256_key');
  expect(JSON.stringify(refusal)).toMatch(/report.data/i);
});
