#!/usr/bin/env node
// Writes openapi/: what each listener speaks on its prpc paths and plain URLs, from the proto files and the services in
// the handlers. Also writes the catalogue of the listeners' hints. Run it after a build.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { SpiffeWorkloadAPI } from '../dist/gen/spiffe/workload/workload_pb.js';
import { GUEST_API_MOUNTS, guestMounts, TAPPD_MOUNTS, workerMounts } from '../dist/src/guest-agent/handlers/mounts.js';
import { openapiUrl } from '../dist/src/http/rest/openapi-url.js';
import { adminService } from '../dist/src/kms/handlers/admin.js';
import { guestAgentService } from '../dist/src/guest-agent/handlers/guest-agent.js';
import { guestApiService } from '../dist/src/guest-agent/handlers/guest-api.js';
import { guestV1Service } from '../dist/src/guest-agent/handlers/guest-v1.js';
import { kmsService } from '../dist/src/kms/handlers/kms.js';
import { ADMIN_MOUNTS, KMS_MOUNTS } from '../dist/src/kms/handlers/mounts.js';
import { ONBOARD_MOUNTS, onboardService } from '../dist/src/onboard/handlers/onboard.js';
import { logsUrl } from '../dist/src/guest-agent/handlers/logs-url.js';
import { metricsUrl } from '../dist/src/http/rest/metrics-url.js';
import { together, urls } from '../dist/src/http/served.js';
import { tappdService } from '../dist/src/guest-agent/handlers/tappd.js';
import { workerService } from '../dist/src/guest-agent/handlers/worker.js';
import { workerV1Service } from '../dist/src/guest-agent/handlers/worker-v1.js';
import { VERIFIER_MOUNTS, verifierService } from '../dist/src/verifier/handlers/verifier.js';
import { openapiDocument } from './openapi/document.mjs';
import { hintsCatalogue } from './openapi/hints.mjs';
import { root } from './setup.mjs';

/** The handlers are never called. */
const NOTHING = { info: { siteName: '' } };

const LISTENERS = {
  'guest-agent': {
    title: 'dstack guest agent',
    description: 'The socket that applications mount, `/var/run/dstack.sock`.',
    served: together(guestAgentService(NOTHING), guestV1Service(NOTHING)),
    mounts: guestMounts({ hasTdx: true }),
    withoutPrpc: [{ mount: null, service: SpiffeWorkloadAPI }],
  },
  tappd: {
    title: 'dstack guest agent, older socket',
    description: 'The socket of the oldest clients, `/var/run/tappd.sock`.',
    served: tappdService(NOTHING),
    mounts: TAPPD_MOUNTS,
  },
  worker: {
    title: 'dstack guest agent, outside',
    description: 'What the guest agent shows to everybody.',
    served: together(workerService(NOTHING), workerV1Service(NOTHING), urls(metricsUrl(), logsUrl())),
    mounts: workerMounts({ hasTdx: true }),
    token: { description: 'Needed where the application gives callers without a token fewer rights.' },
  },
  'guest-api': {
    title: 'dstack guest agent, for the host',
    description: 'What the host of the machine may ask and do, on vsock port 8000.',
    served: guestApiService(NOTHING),
    mounts: GUEST_API_MOUNTS,
  },
  kms: {
    title: 'dstack KMS',
    description: 'Keys for attested applications, over RA-TLS.',
    served: kmsService(NOTHING, NOTHING),
    mounts: KMS_MOUNTS,
  },
  onboard: {
    title: 'dstack KMS, first start',
    description: 'Gives a KMS its root keys, over plain HTTP. After Finish none of this exists.',
    served: onboardService(NOTHING),
    mounts: ONBOARD_MOUNTS,
  },
  admin: {
    title: 'dstack KMS, administration',
    description: 'For operators, on a unix socket of the KMS, or on a port with a token.',
    served: adminService(NOTHING),
    mounts: ADMIN_MOUNTS,
    token: { description: 'The admin token, which the port demands.', isGate: true },
  },
  verifier: {
    title: 'dstack Verifier',
    description: 'Verdicts on attestation evidence, over plain HTTP. It holds no keys.',
    served: together(verifierService(NOTHING), urls(metricsUrl())),
    mounts: VERIFIER_MOUNTS,
  },
};

/** The proto files with their comments, which compiled descriptors do not have. */
function commentedProtos() {
  const buf = join(root, 'node_modules', '.bin', 'buf');
  const image = execFileSync(buf, ['build', '-o', '-'], { cwd: root, maxBuffer: 64 * 1024 * 1024 });
  return createFileRegistry(fromBinary(FileDescriptorSetSchema, image));
}

const folder = join(root, 'openapi');
mkdirSync(folder, { recursive: true });
const comments = commentedProtos();
const described = {};
for (const [name, { withoutPrpc = [], ...listener }] of Object.entries(LISTENERS)) {
  const served = together(listener.served, urls(openapiUrl(name)));
  const document = openapiDocument({ ...listener, served }, comments);
  writeFileSync(join(folder, `${name}.json`), `${JSON.stringify(document, null, 2)}\n`);
  described[name] = { mounts: [...listener.mounts, ...withoutPrpc], paths: document.paths };
}
// An unchanged file keeps its time, so that nothing is compiled again.
const [catalogue, text] = [join(root, 'src/http/hints/catalogue.ts'), hintsCatalogue(described)];
if (readFileSync(catalogue, 'utf8') !== text) writeFileSync(catalogue, text);
