// A volume is the only boundary around what the agent's container gives out, so each socket and file must be in the right one.
import { posix } from 'node:path';
import type { AgentConfig } from '../../guest-agent/config/agent-config.js';
import { mountsOf } from '../shared/compose/short-forms.js';
import type { Table } from '../shared/compose/tree.js';

type Listener = Pick<NonNullable<AgentConfig['internal']>, 'address'>;

/** Gives the faults of the service's `volumes`, under these settings of its agent. */
export function* volumeFaults(agent: Table, { internal, sockets, identity }: AgentConfig): Iterable<string> {
  const mounts = mountsOf(agent).toSorted((a, b) => b.target.length - a.target.length);
  const sourceOf = (path: string): string | undefined =>
    mounts.find(({ target }) => !posix.relative(posix.resolve('/', target), path).startsWith('..'))?.source;

  const [main] = internal === null ? [] : pathOf(internal);
  const restricted = sockets.flatMap(pathOf);
  const files = [identity.directory ?? [], identity.tokens.map(({ file }) => file)].flat();
  const others = [...restricted, ...files];
  // Beside other sockets or files, the main socket may stay inside the container.
  for (const path of others.length === 0 && main !== undefined ? [main] : others)
    if (sourceOf(path) === undefined) yield `no other container could reach ${path}; mount a volume at its folder`;

  const ofMain = main === undefined ? undefined : sourceOf(main);
  for (const path of restricted)
    if (ofMain !== undefined && sourceOf(path) === ofMain)
      yield `${path} shares its volume with ${main}, which gives every key; give it a volume of its own`;
}

const pathOf = ({ address }: Listener): string[] => (address.kind === 'unix' ? [address.path] : []);
