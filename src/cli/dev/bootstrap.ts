import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { answered, ok } from './responses.ts';
import type { DstackProcess } from './child.ts';
import { KEYS } from '../shared/development/folder.ts';
import { httpClient } from './http.ts';
import type { KmsMeasurement } from '../fleet/machines/simulated-measurement.ts';
import { type DevelopmentRoot, developmentRoots, rootToPin } from '../shared/development/roots.ts';
import type { Workspace } from './workspace.ts';

/** True if the KMS made its root keys in an earlier run. The file is the last one that it writes. */
export function hasRootKeys(directory: string): boolean {
  return existsSync(join(directory, KEYS, 'root-k256.key'));
}

/** Bootstraps a KMS in onboard mode, once it measures as computed, and finishes onboarding. */
export async function bootstrap(workspace: Workspace, kms: DstackProcess, computed: KmsMeasurement): Promise<void> {
  const origin = `http://127.0.0.1:${workspace.kmsPort}`;
  const client = httpClient(origin);
  await answered(kms, () => client.get('/health'));
  const info = ok(await client.post('/prpc/Onboard.GetAttestationInfo?json', {})).json();
  if (info['mr_aggregated'] !== computed.mrAggregated)
    throw new Error(
      `${origin} measures as ${String(info['mr_aggregated'])}, not as the computed ${computed.mrAggregated}`,
    );
  const made = ok(await client.post('/prpc/Onboard.Bootstrap?json', { domain: 'localhost' })).json();
  if (made['ca_pubkey'] !== caPublicKey(workspace))
    throw new Error('the root certificate on disk does not hold the key of the bootstrap answer');
  ok(await client.get('/finish'));
  await client.close();
}

/** Tells the user how to bootstrap a KMS in onboard mode, and waits for as long as it stays in that mode. */
export async function awaitOnboarding(
  { directory, kmsPort }: Workspace,
  kms: DstackProcess,
  say: (line: string) => void,
): Promise<void> {
  const origin = `http://127.0.0.1:${kmsPort}`;
  const client = httpClient(origin);
  const pause = (): Promise<void> => Promise.race([delay(100), kms.failed]);
  await answered(kms, () => client.get('/health'));
  say('');
  say('The KMS is in Onboard mode. In a second terminal, make its root keys and then start it:');
  say(`  curl '${origin}/prpc/Onboard.Bootstrap?json' -d '{"domain":"localhost"}'`);
  say(`  curl ${origin}/finish`);
  say(`Or do both in a browser: ${origin}/`);
  say('');
  say('waiting for Bootstrap …');
  while (!hasRootKeys(directory)) await pause();
  say('waiting for /finish …');
  // Afterwards the port closes for a moment, and then refuses plain HTTP.
  while ((await client.get('/health').catch(() => null))?.status !== 400) await pause();
  await client.close();
}

/**
 * The root that the clients and a new built-in application pin. It is the first one, which keeps their keys at every step
 * of a planned rotation, or the one that has replaced it after a leak.
 */
export function systemRoot({ directory, paths }: Workspace): DevelopmentRoot {
  const root = rootToPin(developmentRoots(directory));
  if (root === undefined) throw new Error(`${paths.keys} has no root-ca.crt`);
  return root;
}

/** The public key of that root's CA in hex. Until a leak, it is `ca_pubkey` of the response to Bootstrap. */
export const caPublicKey = (workspace: Workspace): string => systemRoot(workspace).pin;
