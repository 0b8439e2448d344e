import { readFileSync } from 'node:fs';
import { parse } from 'smol-toml';
import { Agent, request } from 'undici';
import type { AgentListeners } from '../../src/app/agent/external-listener.ts';
import { type AgentOverrides, createGuestAgentApp, type GuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { bytes } from './agent-fixture.ts';
import { type AgentDirectory, createAgentDirectory, type DirectoryOptions, SEED } from './agent-directory.ts';
import { cleanups } from './cleanups.ts';

export const clock = (): number => Date.now() / 1000;
const pki = createDevelopmentTdxPki(bytes(SEED));
/** Of evidence that machines of the agent's seed make. */
export const verifier = createAttestationVerifier({
  roots: developmentRoots(bytes(SEED)),
  collateral: { getCollateral: async () => createDevelopmentCollateral(pki, { now: Math.floor(clock()) }) },
  clock,
});

/** The settings with which the agent comes in an OS image. */
export const IMAGE_SETTINGS = parse(
  readFileSync(new URL('../../deploy/image/dstack-guest-agent.toml', import.meta.url), 'utf8'),
);

/** A directory that is gone after the test. */
export function agentDirectory(options: DirectoryOptions = {}): AgentDirectory {
  const directory = createAgentDirectory(options);
  cleanups.push(() => directory.remove());
  return directory;
}

export interface RunningAgent {
  readonly directory: AgentDirectory;
  readonly app: GuestAgentApp;
  readonly listeners: AgentListeners;
}

/** An agent that is stopped after the test. */
export async function startAgent(
  options: DirectoryOptions = {},
  change: Record<string, unknown> = {},
  overrides: AgentOverrides = {},
): Promise<RunningAgent> {
  const directory = agentDirectory(options);
  const app = createGuestAgentApp(directory.config(change), {
    engineSocket: `${directory.path}/docker.sock`,
    ...overrides,
  });
  cleanups.push(() => app.stop(1000));
  return { directory, app, listeners: await app.start() };
}

export interface Answer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly json: Record<string, unknown>;
}

/** GET, or POST when there is a body; over TCP when `socketPath` is null. */
export async function call(socketPath: string | null, url: string, body: unknown = null): Promise<Answer> {
  const dispatcher = new Agent({ connect: socketPath === null ? { rejectUnauthorized: false } : { socketPath } });
  const headers = { 'content-type': 'application/json' };
  const post = body === null ? {} : { method: 'POST' as const, body: JSON.stringify(body), headers };
  const answer = await request(url, { dispatcher, ...post });
  const json = (await answer.body.json()) as Record<string, unknown>;
  await dispatcher.close();
  return { status: answer.statusCode, headers: answer.headers, json };
}

export async function onSocket({ directory }: RunningAgent, path: string, body: unknown = null): Promise<Answer> {
  return call(directory.dstackSock, `http://localhost${path}`, body);
}
