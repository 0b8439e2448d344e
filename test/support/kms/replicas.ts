// Shorthands for tests that hold the app of a `Replica` and drive it themselves. `stopAll` leaves their files.
import type { KmsApp } from '../../../src/app/kms/kms.ts';
import type { TestApp, Workspace } from '../development-kms.ts';
import { Replica, replicaWorkspace, stops } from './replica.ts';

export { stopAll, stops, unattended } from './replica.ts';

const onboarding = (core: Record<string, unknown>, apps: readonly TestApp[]): Promise<Replica> =>
  Replica.onboarding(apps, { core, workspace: replicaWorkspace(), endsWith: stops });

export interface Started {
  readonly app: KmsApp;
  readonly port: number;
  readonly workspace: Workspace;
}

/** A KMS on an empty directory, which its policy and `apps` are registered for. */
export async function start(core: Record<string, unknown> = {}, apps: readonly TestApp[] = []): Promise<Started> {
  const { app, port, workspace } = await onboarding(core, apps);
  return { app, port, workspace };
}

export interface Source extends Started {
  readonly url: string;
  /** secp256k1 root public key, hex. */
  readonly root: string;
}

/** A KMS with keys of its own, and an open window for them. */
export async function startSource(core: Record<string, unknown> = {}, apps: readonly TestApp[] = []): Promise<Source> {
  const replica = await onboarding(core, apps);
  const root = await replica.makeKeys();
  await replica.openWindow();
  const { app, port, workspace, url } = replica;
  return { app, port, workspace, url, root };
}

/** Stops a KMS and starts it again on the same files, with an open window. */
export async function restart({ app, workspace }: Started, core: Record<string, unknown> = {}): Promise<KmsApp> {
  await app.stop(500);
  const replica = new Replica({ core, workspace, endsWith: stops });
  const again = await replica.start();
  if (replica.isServing) await replica.openWindow();
  return again;
}
