import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { cleanups } from '../cleanups.ts';
import { IMAGE, SEED } from '../development-kms.ts';
import { onSocket, startAgent } from '../running-agent.ts';
import { eventually, inRepository } from './programs.ts';
import type { Replica } from '../kms/replica.ts';
import type { Root } from './root.ts';

export interface Load {
  readonly name: string;
  /** One for each call: `ok`, with the server's address where it is known, or what went wrong. */
  readonly outcomes: readonly string[];
  /** Waits for the calls in flight. */
  stop(): Promise<void>;
}

/** Repeats `call` in three loops. It fails by throwing. */
export function repeat(name: string, call: () => Promise<void>): Load {
  const outcomes: string[] = [];
  const stopping = new AbortController();
  const loops = Array.from({ length: 3 }, async () => {
    while (!stopping.signal.aborted) {
      outcomes.push(await call().then(() => 'ok', String));
      await sleep(200);
    }
  });
  const stop = async (): Promise<void> => {
    stopping.abort();
    await Promise.all(loops);
  };
  cleanups.push(stop);
  return { name, outcomes, stop };
}

/** Boots an agent with one KMS URL, and asks it for certificates, each of which the KMS signs. */
export async function agentLoad(url: string, root: Root, { workspace }: Replica): Promise<Load> {
  const core = {
    simulator: { mock_attestation_seed: SEED.toString('hex') },
    insecure_allow_external_trust_anchors: true,
    root_ca: { tdx: join(workspace.directory, 'tdx-root.pem') },
  };
  const agent = await startAgent(
    {
      kmsUrls: [url],
      withKeys: false,
      compose: { key_provider: 'kms', key_provider_id: root.pin },
      sysConfig: { vm_config: JSON.stringify({ os_image_hash: IMAGE.toString('hex') }) },
    },
    { default: { core }, external: { enabled: false }, 'guest-api': { enabled: false } },
    { engineSocket: join(workspace.directory, 'no-engine.sock') },
  );
  return repeat('agent', async () => {
    const { status, json } = await onSocket(agent, '/GetTlsKey', { subject: 'app.example' });
    if (status !== 200) throw new Error(JSON.stringify(json));
  });
}

/** grpc-go with the documented service config. A wrong key is a failure. */
export function grpcLoad(root: Root, serverName: string, ...addresses: string[]): Load {
  const folder = mkdtempSync(join(tmpdir(), 'grpc-load-'));
  writeFileSync(join(folder, 'client.pem'), root.client.key + root.client.cert, { mode: 0o600 });
  writeFileSync(join(folder, 'root.pem'), root.pem);
  const args = [inRepository('deploy/kms/balancer/grpc-service-config.json'), folder, serverName, ...addresses];
  const child = spawn(inRepository('build/cluster/grpc-load'), args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const closed = once(child, 'close');
  const outcomes: string[] = [];
  createInterface(child.stdout).on('line', (line) => {
    const [, key, server] = line.split(' ');
    outcomes.push(key === root.key ? `ok ${server}` : `unexpected: ${line}`);
  });
  cleanups.push(() => {
    child.kill();
    rmSync(folder, { recursive: true });
  });
  const stop = async (): Promise<void> => {
    child.stdin.end();
    expect(await closed).toEqual([0, null]);
  };
  return { name: `grpc-go (${addresses.length === 1 ? 'one address' : 'each replica'})`, outcomes, stop };
}

/** Waits until every load has made `count` more calls. */
export async function moreCalls(loads: readonly Load[], count = 30): Promise<void> {
  await Promise.all(
    loads.map(({ name, outcomes }) => {
      const goal = outcomes.length + count;
      return eventually(() => expect(outcomes.length, name).toBeGreaterThanOrEqual(goal));
    }),
  );
}

/** Stops the loads and prints their counts. */
export async function failedCalls(loads: readonly Load[]): Promise<readonly string[]> {
  await Promise.all(loads.map((load) => load.stop()));
  return loads.flatMap(({ name, outcomes }) => {
    const failed = outcomes.filter((outcome) => !outcome.startsWith('ok'));
    process.stdout.write(`${name}: ${failed.length} of ${outcomes.length} calls failed\n`);
    return [...new Set(failed)].map((outcome) => `${name}: ${outcome}`);
  });
}
