import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { bootstrap } from '../../../src/cli/dev/bootstrap.ts';
import type { System } from '../../../src/cli/dev/bring-up.ts';
import type { DstackProcess } from '../../../src/cli/dev/child.ts';
import { type ComposeApplication, deploy } from '../../../src/cli/dev/compose-application.ts';
import { ComposeProject } from '../../../src/cli/dev/containers/compose-project.ts';
import { findEngine } from '../../../src/cli/dev/containers/engine.ts';
import { KEYS } from '../../../src/cli/shared/development/folder.ts';
import type { KmsMeasurement } from '../../../src/cli/fleet/machines/simulated-measurement.ts';
import { PracticeFleet } from '../../../src/cli/dev/practice-fleet.ts';
import { PracticeHost } from '../../../src/cli/dev/practice-host.ts';
import { answered } from '../../../src/cli/dev/responses.ts';
import { printEnvironment } from '../../../src/cli/dev/run.ts';
import { selectedSystem } from '../../../src/cli/shared/development/system-file.ts';
import { type DevelopmentRun, runSystem } from '../../../src/cli/dev/system.ts';
import { createWorkspace } from '../../../src/cli/dev/workspace.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { listening } from '../../support/cli/doctor.ts';
import { IMAGE, newRoot, osImage, project } from '../../support/cli/project.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { NOW, pki } from '../../support/signed-collateral.ts';

const FILES = { 'compose.yaml': `services: {web: {image: ${IMAGE}}}` };
const KMS = { name: 'the KMS', failed: new Promise<never>(() => undefined) } as DstackProcess;

/** A project beside the folder of a system whose KMS has a root certificate. Nothing runs. */
async function prepared(kms = 0) {
  const p = await project(FILES);
  const workspace = createWorkspace(p.at('dev'), { kms, agent: 0 }, NOW);
  mkdirSync(workspace.paths.keys, { recursive: true });
  writeFileSync(join(workspace.paths.keys, 'root-ca.crt'), certificatePem(pki.root));
  return { ...p, workspace };
}

it.each<[Partial<DevelopmentRun>, string]>([
  [{ platform: 'nitro', gpus: 1 }, 'an AWS Nitro Enclave has no GPUs'],
  [{ replicas: 2 }, 'has a single KMS'],
  [{ up: true }, 'which has a colon'],
])('nothing starts with %j', async (options, reason) => {
  const p = await project(FILES);
  vi.stubEnv('PATH', p.folder);
  const directory = p.at('a:b');
  mkdirSync(join(directory, KEYS), { recursive: true });
  writeFileSync(join(directory, KEYS, 'root-k256.key'), '');
  const run = { directory, compose: [p.at('compose.yaml')], gpus: 0, kmsPort: 0, agentPort: 0 };
  const progress = { say: expect.unreachable, started: expect.unreachable };
  await expect(runSystem({ ...run, ...progress, platform: 'tdx', ...options }, Promise.resolve())).rejects.toThrow(
    reason,
  );
});

it('a system that has lost its root keys makes no others', async () => {
  const { workspace } = await prepared();
  writeFileSync(workspace.paths.system, '{}');
  const run = { directory: workspace.directory, platform: 'tdx', kmsPort: 0, agentPort: 0 } as const;
  const progress = { say: expect.unreachable, started: expect.unreachable };
  await expect(runSystem({ ...run, ...progress }, Promise.resolve())).rejects.toThrow('has lost its root keys');
});

it('an enclave has no measurement document', async () => {
  const { folder } = await project();
  const machine = { platform: 'nitro', gpus: 0, imageDocument: 3 } as const;
  expect(() => createWorkspace(folder, { kms: 0, agent: 0 }, NOW, machine)).toThrow('--image-document is for tdx');
});

it('commands that need a system say how to get one', async () => {
  const { folder } = await project();
  expect(() => printEnvironment(folder)).toThrow('there is no development system in');
  expect(() => selectedSystem('--policy')).toThrow(refusedWith('USAGE', '--policy is missing. To use `dstack dev`'));
});

it.each([
  [200, { mr_aggregated: 'cd' }, 'measures as cd, not as the computed ab'],
  [200, { mr_aggregated: 'ab', ca_pubkey: 'ef' }, 'does not hold the key of the bootstrap answer'],
  [400, { error: 'no' }, 'status 400: {"error":"no"}'],
])('a KMS that answers %i %j is not told to finish', async (status, body, reason) => {
  const asked: unknown[] = [];
  const origin = await listening(({ url }, out) => {
    asked.push(url);
    out.writeHead(url === '/health' ? 200 : status).end(JSON.stringify(body));
  });
  const { workspace } = await prepared(Number(new URL(origin).port));
  await expect(bootstrap(workspace, KMS, { mrAggregated: 'ab' } as KmsMeasurement)).rejects.toThrow(reason);
  expect(asked).not.toContain('/finish');
});

it('a service that never answers is given up, with the last reason', async () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const waiting = answered(KMS, () => Promise.reject(new Error('refused')));
  vi.advanceTimersByTime(20_000);
  expect(await waiting.catch(messageChain)).toBe('the KMS was not ready after 20 s: refused');
});

it('an application must take its keys from this KMS', async () => {
  const { workspace, at, init, write } = await prepared();
  await init({ osImage, rootCa: newRoot() });
  expect(() => deploy(workspace, at('app-compose.json'), 0)).toThrow('does not pin this KMS');
  write('dstack-app.toml', 'key_provider = "local"');
  expect(() => deploy(workspace, at('compose.yaml'), 0)).toThrow('names the key provider "local"');
});

describe('--up', () => {
  it.each([
    ['echo ssh://engine.test', 'needs a Docker Engine on this machine'],
    ['exit 3', 'its Compose plugin: docker ended with status 3'],
    ['echo no such plugin >&2; exit 1', 'its Compose plugin: no such plugin'],
  ])('refuses a docker that does `%s`', async (script, reason) => {
    const p = await project({ docker: `#!/bin/sh\n${script}\n` });
    chmodSync(p.at('docker'), 0o755);
    vi.stubEnv('PATH', p.folder);
    expect(await findEngine().catch(messageChain)).toContain(reason);
  });

  it('refuses an application without containers', async () => {
    const { folder, at } = await project();
    vi.stubEnv('PATH', folder);
    const app = { folder, compose: { text: '{"runner":"bash"}' } } as ComposeApplication;
    const rehearsal = {
      engine: { socket: at('docker.sock'), options: [] },
      secretsFile: undefined,
      isTemporary: false,
    };
    await expect(new ComposeProject(app, rehearsal, () => {}).up(app, {} as System)).rejects.toThrow(
      'the runner "bash" has no Compose file',
    );
  });
});

describe('--replicas', () => {
  it('needs its policy service, on a free port', async () => {
    const { workspace, read, write } = await prepared();
    const fleet = new PracticeFleet(workspace, () => {});
    await fleet.writeFile(1, 0);
    write('dev/policy.json', '{}');
    const [text, taken] = [read('dev/fleet.toml'), await listening(() => {})];
    write('dev/fleet.toml', text.replace(/http:\/\/127\.0\.0\.1:\d+/, taken));
    await expect(fleet.startPolicyService(2)).rejects.toThrow('of the policy service is in use');
    const chain = `{ rpc_urls = ["${taken}"], chain_id = 1, kms_contract = "0x${'12'.repeat(20)}" }`;
    const onChain = `auth_api = { type = "chain", insecure_allow_few_providers = true, chain = ${chain} }`;
    write('dev/fleet.toml', text.replace(/^policy = .*/m, '').replace(/auth_api.*/, onChain));
    await expect(fleet.startPolicyService(2)).rejects.toThrow('must keep its auth_api.webhook.url');
  });

  it('boots no machine on a port in use', async () => {
    const [{ folder }, url] = [await project(), await listening(() => {})];
    const machine = { name: 'kms-a', url } as Parameters<PracticeHost['boot']>[0];
    await expect(new PracticeHost(folder).boot(machine)).rejects.toThrow(
      `port ${new URL(url).port} of kms-a is in use`,
    );
  });
});
