import { z } from 'zod';
import type { Container } from '../health.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';

export const PROJECT_LABEL = 'com.docker.compose.project';

export interface ComposeContainer extends Container {
  /** "" for a container that Compose did not start. */
  readonly project: string;
  /** Started by `docker compose run`, beside the service's own container. */
  readonly oneOff: boolean;
}

export function composeRole(
  labels: Readonly<Record<string, string>> | null | undefined,
): Pick<ComposeContainer, 'project' | 'oneOff'> {
  return { project: labels?.[PROJECT_LABEL] ?? '', oneOff: labels?.['com.docker.compose.oneoff'] === 'True' };
}

/** One container as `docker inspect` and `nerdctl inspect` describe it. */
export const inspectedContainer = z
  .object({
    Name: z.string().default(''),
    State: z.object({ Status: z.string().optional(), Health: z.object({ Status: z.string() }).nullish() }).nullish(),
    Config: z
      .object({
        Labels: z.record(z.string(), z.string()).nullish(),
        Healthcheck: z.object({ Test: z.array(z.string()).nullish() }).nullish(),
      })
      .nullish(),
  })
  .transform(({ Name, State, Config }): ComposeContainer => ({
    name: Name.replace(/^\//, ''),
    ...composeRole(Config?.Labels),
    running: State?.Status === 'running',
    health: healthOf(State?.Health?.Status || 'none', Config?.Healthcheck?.Test?.[0] ?? 'NONE'),
  }));

function healthOf(status: string, testKind: string): Container['health'] {
  // A container that waits for its dependencies has a check, and no result yet.
  if (status === 'none') return testKind === 'NONE' ? 'none' : 'starting';
  return status === 'healthy' || status === 'starting' ? status : 'unhealthy';
}

/** An inspection holds the container's environment, so a syntax error must not quote it. */
export function parseInspection(text: string): unknown {
  return parseIfJson(text, () => {
    throw new Error('the description of a container is not valid JSON');
  });
}
