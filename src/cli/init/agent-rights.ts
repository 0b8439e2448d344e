// What the agents of a machine give out, and which services get it.
import { posix } from 'node:path';
import type { AgentConfig } from '../../guest-agent/config/agent-config.ts';
import { AGENT_SERVICE, HOST_SHARED, MAIN_VOLUME } from '../shared/compose/agent-service.ts';
import type { ComposeSource } from '../shared/compose/docker-compose.ts';
import { type Mount, mountsOf } from '../shared/compose/short-forms.ts';
import type { Table } from '../shared/compose/tree.ts';
import { mountsImageSocket } from '../shared/compose/warnings/agent-service.ts';
import { onMachine } from '../shared/compose/warnings/paths.ts';

export interface Right {
  readonly kind: 'main socket' | 'restricted socket' | 'folder of PEM files' | 'token';
  /** In the agent's container. */
  readonly path: string;
}

export interface Holders {
  /** In words. */
  readonly right: string;
  readonly services: readonly string[];
}

/** Each of these paths of the machine leads to the keys, and so does every folder above it. */
const WAYS_TO_KEYS = [HOST_SHARED, '/var/lib/docker/volumes', '/var/run/docker.sock'].map(onMachine);

export function rightsOf({ internal, sockets, identity: { directory, tokens } }: AgentConfig): Right[] {
  const listening = (kind: Right['kind'], listener: Pick<AgentConfig['sockets'][number], 'address'> | null): Right[] =>
    listener?.address.kind === 'unix' ? [{ kind, path: listener.address.path }] : [];
  return [
    ...listening('main socket', internal),
    ...sockets.flatMap((socket) => listening('restricted socket', socket)),
    ...(directory === null ? [] : [{ kind: 'folder of PEM files', path: directory } as const]),
    ...tokens.map(({ file }) => ({ kind: 'token', path: file }) as const),
  ];
}

/** The innermost of the agent's mounts that has this right's path. */
export function mountOfRight(agent: Table, { path }: Right): Mount | undefined {
  return mountsOf(agent)
    .toSorted((a, b) => b.target.length - a.target.length)
    .find(({ target }) => isWithin(posix.resolve('/', target), path));
}

/** A privileged container can read the disk, and one that sees the agent's process can read that process's files. */
export function hasEveryKey(service: Table): boolean {
  const leadsToKeys = ({ type, source }: Mount): boolean =>
    type === 'bind' ? WAYS_TO_KEYS.some((way) => isWithin(onMachine(source), way)) : source === MAIN_VOLUME;
  return (
    mountsImageSocket(service) ||
    mountsOf(service).some(leadsToKeys) ||
    [service['privileged'], service['use_api_socket']].some((value) => String(value) === 'true') ||
    ['host', `service:${AGENT_SERVICE}`].includes(String(service['pid']))
  );
}

/** No check knows what the author of a file meant, so `init` shows who gets what. */
export function holdersOf(agent: Table, services: ComposeSource['services'], settings: AgentConfig): Holders[] {
  const namesOf = (isHolder: (service: Table) => boolean): string[] =>
    [...services].flatMap(([name, service]) => (name !== AGENT_SERVICE && isHolder(service) ? [name] : []));
  const lesser = rightsOf(settings).filter(({ kind }) => kind !== 'main socket');
  return [
    { right: 'every key', services: namesOf(hasEveryKey) },
    ...lesser.map((right) => {
      const volume = mountOfRight(agent, right)?.source;
      return {
        right: `the ${right.kind} ${right.path}`,
        services: namesOf((service) => mountsOf(service).some(({ source }) => source === volume)),
      };
    }),
  ];
}

const isWithin = (folder: string, path: string): boolean => !posix.relative(folder, path).startsWith('..');
