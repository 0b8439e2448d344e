import type { DescService } from '@bufbuild/protobuf';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { describe, expect, it, onTestFinished } from 'vitest';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { bootRecordEvidence } from '../../../src/attestation/gpu/boot-record.ts';
import { Worker as WorkerV1 } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { Worker } from '../../../gen/dstack/guestagent/v1/worker_pb.ts';
import { noGpus } from '../../../src/attester/gpu/no-gpus.ts';
import { createKeyDeriver } from '../../../src/guest-agent/derive-key.ts';
import { createMeasuredLog } from '../../../src/guest-agent/measured-log.ts';
import { createQuoter } from '../../../src/guest-agent/quote.ts';
import { createAppSigner } from '../../../src/guest-agent/sign.ts';
import { createTaggedQuoter } from '../../../src/guest-agent/tagged-quote.ts';
import { guestAgentService } from '../../../src/guest-agent/handlers/guest-agent.ts';
import { guestV1Service } from '../../../src/guest-agent/handlers/guest-v1.ts';
import type { Served } from '../../../src/http/served.ts';
import { tappdService } from '../../../src/guest-agent/handlers/tappd.ts';
import { workerService } from '../../../src/guest-agent/handlers/worker.ts';
import { workerV1Service } from '../../../src/guest-agent/handlers/worker-v1.ts';
import { listenTcp } from '../../../src/http/listen/tcp.ts';
import { ServiceError } from '../../../src/lib/errors/service-error.ts';
import { noIdentity } from '../../../src/guest-agent/identity/workload-identity.ts';
import { fixtureEvidence, fixtureKeys } from '../../support/agent-fixture.ts';
import { baseUrlOf, handlerOf } from '../../support/http/fixture.ts';

const evidence = fixtureEvidence();
const keys = createKeyDeriver(fixtureKeys());
const quoter = createQuoter({ evidence, vmConfig: '', simulatorForm: true });
const build = { version: '1.2.3', rev: 'unknown' };
const unused = (): never => {
  throw new Error('not called by composing');
};
const tlsKeys = { fresh: unused, derived: unused };
const getInfo = unused;

const agent = {
  evidence,
  keys: { getKey: unused },
  giveKey: unused,
  sealing: { keys: fixtureKeys(), keysOfEpochs: unused, compose: { allowedEnvs: [] } },
  tlsKeys,
  quoter,
  log: createMeasuredLog(evidence),
  signer: createAppSigner(keys),
  getInfo,
  gpus: noGpus('this is a test'),
  identity: noIdentity(() => new ServiceError('UNSUPPORTED_PLATFORM', 'no KMS')),
  metrics: { text: () => '' },
  build,
};

describe('the services of the agent', () => {
  it.each<[DescService, Served, readonly string[]]>([
    [GuestAgent, guestAgentService(agent), ['plain/GetQuote', 'plain/GetAttestation', 'plain/metrics']],
    [DstackGuest, guestV1Service({ ...agent, domainKeys: agent.keys }), []],
    [WorkerV1, workerV1Service({ getInfo, getHealth: unused, getConcerns: unused, build }), []],
    [Tappd, tappdService({ ...agent, quoter: createTaggedQuoter(quoter, evidence) }), []],
    [
      Worker,
      workerService({ getInfo, attestAppKey: unused, getPage: unused, getGpuPage: unused, getSitePage: unused, build }),
      ['plain/attestation', 'plain/health'],
    ],
  ])(
    '%s serves every method of the proto, and is open to whoever reaches it',
    ({ typeName, methods }, { bindings, access }, urls) => {
      expect(bindings).toHaveLength(methods.length);
      expect([...access.keys()].toSorted()).toEqual(
        [...methods.map(({ name }) => `${typeName}/${name}`), ...urls].toSorted(),
      );
      expect(new Set([...access.values()].map(({ kind }) => kind))).toEqual(new Set(['anonymous']));
    },
  );
});

it.each([true, false])('Attest hands out the GPU evidence of the boot if asked: %j', async (asked) => {
  const record = Buffer.from('{"evidence": "\u00ff"}', 'latin1');
  const services = { ...agent, gpus: { ...agent.gpus, bootRecord: async () => bootRecordEvidence(record, 'on') } };
  const handler = handlerOf(guestV1Service({ ...services, domainKeys: agent.keys }));
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler });
  onTestFinished(() => listener.stop(0));
  const client = createClient(
    DstackGuest,
    createConnectTransport({ baseUrl: baseUrlOf(listener), httpVersion: '1.1' }),
  );
  expect(await client.attest({ includeBoottimeGpuEvidence: asked })).toMatchObject({
    boottimeGpuEvidence: asked
      ? [{ vendor: 'nvidia', format: 'nvidia-nvattest-boottime-json-v1', evidence: new Uint8Array(record) }]
      : [],
  });
});
