import { once } from 'node:events';
import { createServer } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';

/** What a client made the engine do. */
export interface EngineState {
  container: { readonly Labels: object; readonly HostConfig: object } | null;
  /** Tar archives that were copied into the container. */
  readonly archives: Buffer[];
  started: boolean;
}

const ID = 'c0'.repeat(32);
const API_VERSION = '1.47';

/** Simulates as much of Docker Engine's API as Compose needs to start one container, until the test ends. */
export async function simulateDockerEngine(socket: string): Promise<EngineState> {
  const state: EngineState = { container: null, archives: [], started: false };
  const server = createServer(async (request, response) => {
    const path = (request.url ?? '').replace(/^\/v[\d.]+|\?.*$/g, '');
    const json = answer(state, `${request.method} ${path}`, await buffer(request));
    response.writeHead(json === null ? 404 : 200, { 'content-type': 'application/json', 'api-version': API_VERSION });
    response.end(JSON.stringify(json ?? { message: `not found: ${path}` }));
  });
  await once(server.listen(socket), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return state;
}

function answer(state: EngineState, call: string, body: Buffer): object | null {
  if (call.startsWith('GET /images/')) return { Id: `sha256:${ID}`, Os: 'linux', Config: {} };
  const status = state.started ? 'running' : 'created';
  const described = { Id: ID, NetworkSettings: { Networks: {} } };
  switch (call) {
    case 'HEAD /_ping':
    case 'GET /info':
    case 'GET /volumes':
      return {};
    case 'GET /version':
      return { ApiVersion: API_VERSION, Version: '27.5.1' };
    case 'GET /networks':
      return [];
    case 'POST /networks/create':
    case 'POST /volumes/create':
      return { ...(JSON.parse(body.toString()) as object), Id: ID };
    case 'POST /containers/create':
      state.container = JSON.parse(body.toString()) as EngineState['container'];
      return { Id: ID };
    case 'GET /containers/json':
      return state.container === null
        ? []
        : [{ ...described, Names: ['/kms'], Labels: state.container.Labels, State: status }];
    case `GET /containers/${ID}/json`:
      return { ...described, Name: '/kms', Config: state.container, State: { Status: status } };
    case `PUT /containers/${ID}/archive`:
      state.archives.push(body);
      return {};
    case `POST /containers/${ID}/start`:
      state.started = true;
      return {};
    default:
      return null;
  }
}
