// Our services get what upstream's real programs sent, and must answer as upstream's did.
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { describe, expect, it } from 'vitest';
import { recordingJson } from '../../src/attestation/recording.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { send } from '../support/http/exact-target.ts';
import type { Replica } from '../support/kms/replica.ts';
import { seed } from '../support/native/fuse/machine.ts';
import { agentDirectory, onSocket, startAgent } from '../support/running-agent.ts';
import { issuedUnder } from '../support/upstream/certificates.ts';
import { startOurKms } from '../support/upstream/our-kms.ts';
import { writeFiles } from '../support/upstream/programs.ts';
import {
  CURRENT_APP_EPOCH,
  RECORDED_BOOTS,
  type RecordedBoot,
  type RecordedRequest,
  recording,
} from '../support/upstream/recordings.ts';
import { replayedCaller } from '../support/upstream/replayed-caller.ts';
import { vendorFiles } from '../support/upstream/vendors.ts';
import { startTestVerifier } from '../support/verifier/running-verifier.ts';

async function kmsThatAllows({ appId, composeFile, launch }: RecordedBoot, at: number): Promise<Replica> {
  const kms = await startOurKms(at);
  const entry = {
    composeHashes: [hash('sha256', composeFile)],
    platforms: [launch.platform],
    allowAnyDevice: true,
    currentAppEpoch: CURRENT_APP_EPOCH,
  };
  kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), apps: { [appId]: entry } });
  return kms;
}

async function replay({ port }: Replica, { target, contentType, evidence, message }: RecordedRequest, at: number) {
  const place = { protocol: 'https:', port, ...(await replayedCaller(evidence, at)) };
  return send(place, target, JSON.stringify(message), contentType === null ? {} : { 'content-type': contentType });
}

function agentWithKeysOf({ keys }: RecordedBoot) {
  const { keysFile } = agentDirectory();
  writeFileSync(keysFile, JSON.stringify(keys));
  return startAgent({ compose: { key_provider: 'kms' } }, { default: { core: { keys_file: keysFile } } });
}

describe.for(RECORDED_BOOTS)('the boot %s', (name) => {
  const boot = recording(name);

  it('gets the same keys and the same CA from our KMS', async () => {
    const kms = await kmsThatAllows(boot, boot.at);
    const answers = new Map<string, Record<string, unknown>>();
    for (const recorded of boot.requests) {
      const { status, text, json } = await replay(kms, recorded, boot.at);
      expect(status, `${recorded.target}: ${text}`).toBe(200);
      answers.set(recorded.target, json);
    }
    const { ca_cert: _, key_provider: provider, ...keys } = boot.keys;
    expect(answers.get('/prpc/GetAppKey?json')).toMatchObject({ ...keys, app_epoch: provider.Kms?.app_epoch });
    expect(issuedUnder(answers.get('/prpc/SignCert?json')?.['certificate_chain'])).toEqual(boot.certificate);
  });

  it('gets the same verdict from our verifier', async () => {
    const { path } = agentDirectory();
    writeFiles(path, vendorFiles(boot.at));
    const verifier = await startTestVerifier({
      collateral: recordingJson(vendorAnswers(seed, { now: boot.at })),
      roots: developmentRoots(seed),
      clock: () => boot.at,
      settings: { attestation: { sev_snp_tcb_requirements_file: `${path}/sev-snp-minimum.json` } },
    });
    expect((await verifier.post('/verify', { attestation: boot.evidence })).json).toMatchObject(boot.verdict);
  });

  it('gets the same keys from our agent', async () => {
    const agent = await agentWithKeysOf(boot);
    for (const { target, message, answer } of boot.agent)
      expect((await onSocket(agent, target, message)).json).toEqual(answer);
  });
});

it("the VMM's requests for sealing keys get the same answers, with the same signatures", async () => {
  const { exchanges, at } = recording('sealing-keys');
  for (const [time, group] of Map.groupBy(exchanges, ({ answer }) => Number(answer?.['timestamp'] ?? at))) {
    const kms = await kmsThatAllows(recording('tdx'), time);
    for (const { answer, ...recorded } of group) {
      const { status, json } = await replay(kms, recorded, time);
      expect(status === 200 ? json : status).toEqual(answer ?? 400);
    }
  }
});

it.for([
  ['/GetKey', 'dstack_guest.DstackGuest', 'secp256k1'],
  ['/v1/GetKey', 'dstack.guest.v1.DstackGuest', 'ed25519'],
] as const)("%s reads and writes the app epoch under upstream's field numbers", async ([path, service, algorithm]) => {
  const boot = recording('tdx');
  const { directory } = await agentWithKeysOf(boot);
  const rows = recording('fields').services[service] ?? [];
  const numberOf = (field: string): number =>
    Number(rows.find((row) => row.startsWith(`GetKey.${field} `))?.split(' ')[1]);
  async function ask(appEpoch: number): Promise<readonly [number | undefined, Buffer]> {
    const message = new BinaryWriter().tag(1, WireType.LengthDelimited).string('database');
    message.tag(numberOf('request.algorithm'), WireType.LengthDelimited).string(algorithm);
    message.tag(numberOf('request.app_epoch'), WireType.Varint).uint32(appEpoch);
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    const headers = { 'content-type': 'application/octet-stream' };
    request({ socketPath: directory.dstackSock, path, method: 'POST', headers, agent: false }, resolve)
      .once('error', reject)
      .end(message.finish());
    const response = await promise;
    return [response.statusCode, await buffer(response)];
  }

  const [status, body] = await ask(CURRENT_APP_EPOCH);
  const fields = new Map<number, Uint8Array>();
  for (const reader = new BinaryReader(body); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    fields.set(number, reader.skip(type));
  }
  expect([status, ...(fields.get(numberOf('response.app_epoch')) ?? [])]).toEqual([200, CURRENT_APP_EPOCH]);
  // An agent that dropped the field would answer with the key of its own epoch.
  expect((await ask(CURRENT_APP_EPOCH + 1))[0]).not.toBe(200);
});
