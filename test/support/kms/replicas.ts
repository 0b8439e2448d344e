import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.js';
import { DEVELOPMENT_KMS_IMAGE } from '../../../src/app/kms/simulated-evidence.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import {
  clock,
  configOf,
  createWorkspace,
  IMAGE,
  launchMeasurements,
  type TestApp,
  type Workspace,
} from '../development-kms.js';
import { portOf } from '../recorded-kms.js';
import { post, register, serving } from './onboard-client.js';

/** Called by `stopAll`. */
export const stops: (() => Promise<unknown>)[] = [];

/** Stops what the test has started. */
export async function stopAll(): Promise<void> {
  await Promise.all(stops.splice(0).map((stop) => stop()));
}

export interface Started {
  readonly app: KmsApp;
  readonly port: number;
  readonly workspace: Workspace;
}

/** A KMS on an empty directory, which its policy and `apps` are registered for. */
export async function start(core: Record<string, unknown> = {}, apps: readonly TestApp[] = []): Promise<Started> {
  const workspace = createWorkspace();
  writeFileSync(workspace.policyFile, '{}');
  const images = [DEVELOPMENT_KMS_IMAGE, IMAGE].map((image) => [hex(image), [launchMeasurements(image)]]);
  writeFileSync(join(workspace.directory, 'images.json'), JSON.stringify(Object.fromEntries(images)));
  const app = createKmsApp(configOf(workspace, core), { clock });
  stops.push(() => app.stop(500));
  await app.start();
  const port = portOf(app);
  await register(port, workspace, apps);
  return { app, port, workspace };
}

export interface Source extends Started {
  readonly url: string;
  /** secp256k1 root public key, hex. */
  readonly root: string;
}

/** A KMS with keys of its own. */
export async function startSource(core: Record<string, unknown> = {}, apps: readonly TestApp[] = []): Promise<Source> {
  const started = await start(core, apps);
  const made = await post(started.port, 'Bootstrap', { domain: 'localhost' });
  await post(started.port, 'Finish', {});
  const port = await serving(started.app);
  return { ...started, port, url: `https://localhost:${port}`, root: String(made.body['k256_pubkey']) };
}

/** `core.…` of a KMS that gets its keys without an operator. @param root secp256k1 root public key, hex */
export const unattended = (root: string, urls: readonly string[]): Record<string, unknown> => ({
  join: urls,
  expected_root: root,
  onboard: { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' },
});

/** Stops a KMS and starts it again on the same files. */
export async function restart({ app, workspace }: Started, core: Record<string, unknown> = {}): Promise<KmsApp> {
  await app.stop(500);
  const again = createKmsApp(configOf(workspace, core), { clock });
  stops.push(() => again.stop(500));
  await again.start();
  return again;
}
