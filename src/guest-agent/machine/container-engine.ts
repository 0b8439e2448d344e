import type { Readable } from 'node:stream';
import { z } from 'zod';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Containers, ContainerSummary } from '../containers.ts';
import type { Container } from '../health.ts';
import { boundedText } from '../../http/client/bounded-body.ts';
import {
  type ComposeContainer,
  composeRole,
  inspectedContainer,
  parseInspection,
  PROJECT_LABEL,
} from './container-inspect.ts';
import { type RenderedLog, renderedLog } from './container-log.ts';
import { HttpClient, type HttpResponse } from '../../http/client/client.ts';
import { networkError } from '../../http/client/failures.ts';
import { unixTransport } from '../../http/client/transport.ts';

/** Bytes: some thousand containers. */
const MAX_RESPONSE_BYTES = 4 * 1024 * 1024;
/** Milliseconds. */
const RESPONSE_MS = 4_000;
/** Milliseconds until a log must begin. After that it may be silent for any time. */
const HEADERS_MS = 300_000;

const listSchema = z.array(
  z.object({
    Id: z.string(),
    Names: z.array(z.string()).nullish(),
    Image: z.string().default(''),
    ImageID: z.string().default(''),
    Created: z.int().default(0),
    State: z.string(),
    Status: z.string(),
    Labels: z.record(z.string(), z.string()).nullish(),
  }),
);

/** The Docker Engine API on a unix socket (https://docs.docker.com/reference/api/engine). */
export class ContainerEngine implements Containers {
  readonly #http: HttpClient;
  readonly #projectLabel: string | null;
  /** Logs that are being read. */
  readonly #logs = new Set<RenderedLog>();

  /** @param project the only Compose project to show, on an engine that also runs other things */
  constructor(socketPath: string, project: string | null = null) {
    this.#http = new HttpClient(unixTransport(socketPath));
    this.#projectLabel = project === null ? null : `${PROJECT_LABEL}=${project}`;
  }

  readonly list = async (): Promise<readonly ContainerSummary[]> =>
    (await this.#list(this.#projectLabel)).map((found) => ({
      id: found.Id,
      names: found.Names ?? [],
      image: found.Image,
      imageId: found.ImageID,
      created: found.Created,
      state: found.State,
      status: found.Status,
    }));

  /** The containers of all Compose projects, stopped ones too. Rejects as `list`. */
  async composeContainers(): Promise<readonly ComposeContainer[]> {
    const containers: ComposeContainer[] = [];
    for (const found of await this.#list(this.#projectLabel ?? PROJECT_LABEL)) {
      const running = found.State === 'running';
      containers.push({
        name: found.Names?.[0]?.replace(/^\//, '') ?? found.Id,
        ...composeRole(found.Labels),
        running,
        // The list does not say whether a stopped container has a health check.
        health: running ? healthIn(found.Status) : await this.#inspectHealth(found.Id),
      });
    }
    return containers;
  }

  readonly logs: Containers['logs'] = async (name, { since, until, follow, timestamps, tail }, renderer, signal) => {
    if (this.#projectLabel !== null && !(await this.#isListed(name))) return null;
    const query = { stdout: true, stderr: true, since, until, follow, timestamps, tail };
    const { status, body } = await this.#get(`/containers/${encodeURIComponent(name)}/logs`, query, signal);
    if (status === 200) {
      const log = renderedLog(body, renderer);
      this.#logs.add(log);
      return log.text.once('close', () => this.#logs.delete(log));
    }
    const text = await boundedText(body, MAX_RESPONSE_BYTES);
    if (status === 404) return null;
    if (status === 501)
      throw new ServiceError('NOT_FOUND', 'The logging driver of this container keeps no log to read');
    if (status === 409) throw new ServiceError('NOT_FOUND', 'This container is dead or is being removed');
    throw new ServiceError('NOT_READY', `the container engine answered ${status}`, {
      cause: new Error(text.slice(0, 512)),
    });
  };

  /** Ends the logs that are being read: those that are followed never end by themselves. */
  endLogs(): void {
    for (const log of this.#logs) log.end();
  }

  async close(): Promise<void> {
    await this.#http.close();
  }

  async #isListed(name: string): Promise<boolean> {
    return (await this.list()).some(({ id, names }) => id === name || names.includes(`/${name}`));
  }

  async #list(label: string | null): Promise<z.infer<typeof listSchema>> {
    const filters = label === null ? {} : { filters: JSON.stringify({ label: [label] }) };
    const signal = AbortSignal.timeout(RESPONSE_MS);
    const { status, body } = await this.#get('/containers/json', { all: true, ...filters }, signal);
    try {
      const text = await boundedText(body, MAX_RESPONSE_BYTES);
      if (status !== 200) throw new Error(`the container engine answered ${status}`);
      return listSchema.parse(JSON.parse(text));
    } catch (cause) {
      throw new ServiceError('NOT_READY', 'Failed to list containers', { cause });
    }
  }

  async #inspectHealth(id: string): Promise<Container['health']> {
    const path = `/containers/${encodeURIComponent(id)}/json`;
    const { status, body } = await this.#get(path, {}, AbortSignal.timeout(RESPONSE_MS));
    const text = await boundedText(body, MAX_RESPONSE_BYTES);
    // Removed since it was listed.
    if (status === 404) return 'none';
    if (status !== 200) throw new ServiceError('NOT_READY', `the container engine answered ${status}`);
    return inspectedContainer.parse(parseInspection(text)).health;
  }

  async #get(
    path: string,
    query: Readonly<Record<string, string | number | boolean>>,
    signal: AbortSignal,
  ): Promise<HttpResponse<Readable>> {
    const parameters = new URLSearchParams(
      Object.entries(query).map(([name, value]): [string, string] => [name, String(value)]),
    );
    try {
      return await this.#http.stream(`http://localhost${path}?${parameters}`, {
        timeoutMs: HEADERS_MS,
        signals: [signal],
      });
    } catch (cause) {
      throw new ServiceError('NOT_READY', 'Failed to connect to Docker', { cause: networkError(cause) });
    }
  }
}

/** Older engines give the health within the text for people only, such as `Up 2 minutes (health: starting)`. */
function healthIn(status: string): Container['health'] {
  if (status.endsWith('(healthy)')) return 'healthy';
  if (status.endsWith('(unhealthy)')) return 'unhealthy';
  return status.endsWith('(health: starting)') ? 'starting' : 'none';
}
