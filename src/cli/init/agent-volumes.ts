// A volume is the only boundary around what the agent's container gives out. So each volume holds one right, and a
// container has the rights of the volumes that it mounts.
import type { AgentConfig } from '../../guest-agent/config/agent-config.ts';
import { AGENT_SERVICE, MAIN_VOLUME } from '../shared/compose/agent-service.ts';
import type { ComposeSource } from '../shared/compose/docker-compose.ts';
import { type Mount, mountsOf } from '../shared/compose/short-forms.ts';
import { type Table, tableOf, textsOf } from '../shared/compose/tree.ts';
import { hasEveryKey, mountOfRight, type Right, rightsOf } from './agent-rights.ts';

type Compose = Pick<ComposeSource, 'document' | 'services'>;

const AT = `services.${AGENT_SERVICE}.volumes`;

/** Gives the faults of all services' volumes, each with its place. */
export function* volumeFaults(agent: Table, compose: Compose, settings: AgentConfig): Iterable<string> {
  const rights = rightsOf(settings);
  const byVolume = new Map<string, Right>();
  for (const right of rights) {
    const { kind, path } = right;
    const mount = mountOfRight(agent, right);
    if (mount === undefined) {
      // Beside other rights, the main socket may stay inside the container.
      if (kind !== 'main socket' || rights.length === 1)
        yield `${AT}: no other container could reach ${path}; mount a volume at its folder`;
      continue;
    }
    const { source, isReadOnly } = mount;
    const other = byVolume.get(source);
    byVolume.set(source, other ?? right);
    if (other !== undefined && (kind !== 'token' || other.kind !== 'token'))
      yield `${AT}: whoever mounts the ${kind} ${path} also gets the ${other.kind} ${other.path}; give each a volume of its own`;
    else if ((kind === 'main socket') !== (source === MAIN_VOLUME))
      yield `${AT}: the volume ${source} has the ${kind} ${path}; the main socket gives every key, so keep it, and only it, in the volume ${MAIN_VOLUME}`;
    if (isReadOnly) yield `${AT}: the agent must write ${path}, so take :ro off that mount`;
    if ('name' in tableOf(tableOf(compose.document['volumes'])[source]))
      yield `volumes.${source}: volumes with one name are one volume; take name out`;
  }
  yield* clientFaults(compose, byVolume);
}

function* clientFaults({ document, services }: Compose, byVolume: ReadonlyMap<string, Right>): Iterable<string> {
  const unused = new Map([...byVolume].filter(([, { kind }]) => kind !== 'main socket'));
  const agentMountsOf = (service: Table): Mount[] => mountsOf(service).filter(({ source }) => byVolume.has(source));
  const hasRight = (service: Table): boolean => agentMountsOf(service).length > 0 || hasEveryKey(service);
  for (const [name, service] of services) {
    if (name === AGENT_SERVICE) continue;
    for (const lender of lendersOf(service))
      if (hasRight(tableOf(services.get(lender))))
        yield `services.${name}.volumes_from: that also gives it all keys, sockets and tokens that ${lender} has; mount each volume that it needs by its name`;
    const mounts = agentMountsOf(service);
    for (const { source, target, isReadOnly } of mounts) {
      unused.delete(source);
      if (target.endsWith('.sock'))
        yield `services.${name}.volumes: the volume ${source} is a folder, so ${target} would be no socket; mount it at /run/dstack`;
      if (!isReadOnly)
        yield `services.${name}.volumes: it could replace the agent's socket or files in the volume ${source}; add :ro to that mount`;
    }
    if (mounts.some(({ source }) => byVolume.get(source)?.kind === 'restricted socket') && hasEveryKey(service))
      yield `services.${name}.volumes: its restricted socket restricts nothing, since another mount, privileged or pid gives it every key; take that out`;
  }
  if ('include' in document) return;
  for (const [source, { kind, path }] of unused)
    yield `${AT}: no service gets the ${kind} ${path}; mount the volume ${source} in the service that is to have it`;
}

/** The services whose mounts this one takes. */
const lendersOf = (service: Table): string[] => textsOf(service['volumes_from']).map((from) => from.replace(/:.*/, ''));
