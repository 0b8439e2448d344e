// A volume is the only boundary around what the agent's container gives out. So each volume holds one right, and a
// container has the rights of the volumes that it mounts.
import { posix } from 'node:path';
import type { AgentConfig } from '../../guest-agent/config/agent-config.js';
import { AGENT_SERVICE, HOST_SHARED } from '../shared/compose/agent-service.js';
import { mountsOf } from '../shared/compose/short-forms.js';
import type { Table } from '../shared/compose/tree.js';
import { inheritsFromAgent, mountsImageSocket } from '../shared/compose/warnings/agent-service.js';
import { onMachine } from '../shared/compose/warnings/paths.js';

interface Right {
  readonly kind: 'main socket' | 'restricted socket' | 'folder of PEM files' | 'token';
  /** In the agent's container. */
  readonly path: string;
}

/** Gives the faults of all services' volumes, each with its place. */
export function* volumeFaults(
  agent: Table,
  services: ReadonlyMap<string, Table>,
  settings: AgentConfig,
): Iterable<string> {
  const at = `services.${AGENT_SERVICE}.volumes`;
  const mounts = mountsOf(agent).toSorted((a, b) => b.target.length - a.target.length);
  const rights = rightsOf(settings);
  const byVolume = new Map<string, Right>();
  for (const right of rights) {
    const { kind, path } = right;
    const mount = mounts.find(({ target }) => isWithin(posix.resolve('/', target), path));
    if (mount === undefined) {
      // Beside other rights, the main socket may stay inside the container.
      if (kind !== 'main socket' || rights.length === 1)
        yield `${at}: no other container could reach ${path}; mount a volume at its folder`;
      continue;
    }
    if (mount.isReadOnly) yield `${at}: the agent must write ${path}, so take :ro off that mount`;
    const other = byVolume.get(mount.source);
    if (other === undefined) byVolume.set(mount.source, right);
    else if (kind !== 'token' || other.kind !== 'token')
      yield `${at}: whoever mounts the ${kind} ${path} also gets the ${other.kind} ${other.path}; give each a volume of its own`;
  }

  for (const [name, service] of services) {
    const kinds = mountsOf(service).map(({ source }) => byVolume.get(source)?.kind);
    if (name === AGENT_SERVICE || !kinds.includes('restricted socket')) continue;
    if (
      kinds.includes('main socket') ||
      mountsImageSocket(service) ||
      mountsKeys(service) ||
      inheritsFromAgent(service)
    )
      yield `services.${name}.volumes: its restricted socket restricts nothing, since another mount gives it every key; take one of them out`;
  }
}

function rightsOf({ internal, sockets, identity: { directory, tokens } }: AgentConfig): Right[] {
  const listening = (kind: Right['kind'], listener: Pick<AgentConfig['sockets'][number], 'address'> | null): Right[] =>
    listener?.address.kind === 'unix' ? [{ kind, path: listener.address.path }] : [];
  return [
    ...listening('main socket', internal),
    ...sockets.flatMap((socket) => listening('restricted socket', socket)),
    ...(directory === null ? [] : [{ kind: 'folder of PEM files', path: directory } as const]),
    ...tokens.map(({ file }) => ({ kind: 'token', path: file }) as const),
  ];
}

const isWithin = (folder: string, path: string): boolean => !posix.relative(folder, path).startsWith('..');

const mountsKeys = (service: Table): boolean =>
  mountsOf(service).some(({ type, source }) => type === 'bind' && isWithin(onMachine(source), onMachine(HOST_SHARED)));
