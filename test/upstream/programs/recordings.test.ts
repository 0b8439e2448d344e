// Makes the files of test/vectors/upstream, or checks that the programs still do what those say.
import { execFileSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { expect, it } from 'vitest';
import { send } from '../../support/http/exact-target.ts';
import { issuedUnder } from '../../support/upstream/certificates.ts';
import { fieldRows, SERVICES } from '../../support/upstream/fields.ts';
import type { Guest } from '../../support/upstream/guest.ts';
import { Machine } from '../../support/upstream/machine.ts';
import { startUpstreamKms, startVerifier } from '../../support/upstream/neighbours.ts';
import { newDirectory, program, writeFiles } from '../../support/upstream/programs.ts';
import { CURRENT_APP_EPOCH, RECORDED_BOOTS, recordOrCompare } from '../../support/upstream/recordings.ts';
import { APP_ID, Site } from '../../support/upstream/site.ts';
import { tapRequests } from '../../support/upstream/tap.ts';

/** Written here, so that no change to `dstack init` changes a recording. */
const COMPOSE = { name: 'web', runner: 'docker-compose', docker_compose_file: 'services: {}', key_provider: 'kms' };

const AGENT_REQUESTS = [
  ['/GetKey', { path: 'database', purpose: 'encryption' }],
  ['/v1/GetKey', { domain: 'database', algorithm: 'ed25519' }],
  ['/v1/GetKey', { domain: 'database', algorithm: 'secp256k1', root_epoch: null, app_epoch: null }],
] as const;

async function observe(guest: Guest) {
  const agent = [];
  for (const [target, message] of AGENT_REQUESTS)
    agent.push({ target, message, answer: await guest.call('upstream', target, message) });
  const { certificate_chain } = await guest.call('upstream', '/GetTlsKey', { subject: 'web', usage_server_auth: true });
  return { launch: guest.launch, events: guest.events, certificate: issuedUnder(certificate_chain), agent };
}

it.for(RECORDED_BOOTS)("the boot %s is the same under upstream's KMS and ours, and as recorded", async (name) => {
  const site = await Site.start();
  const platform = name === 'sev-snp' ? name : 'tdx';
  const pin = name === 'tdx-pinned' ? 1 : undefined;
  const root = { key_provider_id: (await site.kms.newest()).ca_pubkey };
  const members = {
    tdx: { manifest_version: 2 },
    'tdx-pinned': { manifest_version: '3', ...root },
    'sev-snp': { manifest_version: 2, no_instance_id: true, ...root },
  };
  const composeFile = JSON.stringify({ ...COMPOSE, ...members[name] });
  writeFiles(site.directory, { 'app-compose.json': composeFile });
  await site.policy('allow', 'app-compose.json', '--app-id', APP_ID, '--platform', platform);
  site.setAppEpoch(CURRENT_APP_EPOCH);
  const theirs = await startUpstreamKms(site);
  const machine = await site.deploy(platform, { compose_file: composeFile, app_id: APP_ID });
  const instance = { app_id: APP_ID, instance_id_seed: '5e'.repeat(20) };
  writeFiles(machine.path('shared'), { '.instance_info': JSON.stringify(instance) });

  const guest = await machine.boot({ pin, kmsUrl: theirs.url });
  const observed = await observe(guest);
  const { keys } = guest;
  if (keys === null) throw new Error('the boot has left no keys');
  const evidence = await guest.evidence();
  const verdict = await (await startVerifier(site, [program('dstack-verifier')]))(evidence);

  // The disk of that boot must open too.
  const requests = tapRequests(site.kms.port);
  const underOurs = await machine.boot({ pin });
  expect(await observe(underOurs)).toEqual(observed);
  const { ca_cert: _, key_provider: __, ...secrets } = keys;
  expect(underOurs.keys).toMatchObject(secrets);

  const deployment = { composeFile, appId: APP_ID, pin: pin ?? null };
  recordOrCompare(name, { ...deployment, ...observed, requests: requests(), keys, evidence, verdict });
});

it("the VMM's requests for sealing keys, and the answers of upstream's KMS, are as recorded", async () => {
  const site = await Site.start();
  await site.allow('tdx');
  site.setAppEpoch(CURRENT_APP_EPOCH);
  const theirs = await startUpstreamKms(site);
  const requests = tapRequests(site.kms.port);
  const vmm = new Machine('tdx', site.kms.url, site.vendors);
  for (const app_epoch of [undefined, 0, 1, 2, 3]) await vmm.send('GetSealedEnvPubKey', { app_id: APP_ID, app_epoch });

  const exchanges = [];
  for (const request of requests()) {
    const place = { protocol: 'https:', port: theirs.port };
    const { status, text } = await send(place, request.target, JSON.stringify(request.message));
    exchanges.push({ ...request, answer: status === 200 ? JSON.parse(text) : null });
  }
  expect(exchanges).toHaveLength(5);
  recordOrCompare('sealing-keys', { exchanges });
});

const protos = process.env['UPSTREAM_PROTOS'] ?? '';

it.runIf(protos !== '')('the field numbers of the files in --protos are as recorded', () => {
  const directory = newDirectory('protos');
  for (const name of ['kms_rpc', 'agent_rpc', 'agent_rpc_v1', 'guest_api']) {
    const [file, ...more] = globSync(join(protos, `**/${name}.proto`));
    if (file === undefined || more.length > 0) throw new Error(`${protos} must have one ${name}.proto`);
    writeFiles(directory, { [`${name}.proto`]: readFileSync(file) });
  }
  const descriptors = execFileSync('node_modules/.bin/buf', [
    'build',
    directory,
    '--as-file-descriptor-set',
    '-o',
    '-',
  ]);
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
  const services = Object.keys(SERVICES).map((name) => {
    const service = registry.getService(name);
    if (service === undefined) throw new Error(`upstream has no service ${name}`);
    return [name, fieldRows(service)];
  });
  recordOrCompare('fields', { services: Object.fromEntries(services) });
});
