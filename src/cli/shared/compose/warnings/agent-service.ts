import { AGENT_SERVICE, IMAGE_SOCKET } from '../agent-service.ts';
import { mountsOf } from '../short-forms.ts';
import { type Table, tableOf } from '../tree.ts';
import { type Application, listed } from './application.ts';
import { onMachine } from './paths.ts';

/** Warns of uses of our agent's service that start, but do not act as their author expects. */
export function* agentServiceWarnings({ document, services }: Application): Iterable<string> {
  const agent = services.get(AGENT_SERVICE);
  if (agent === undefined) return;
  const others = (isMeant: (service: Table) => boolean): string[] =>
    [...services].flatMap(([name, service]) => (name !== AGENT_SERVICE && isMeant(service) ? [name] : []));
  const volumes = volumesOf(agent);

  const ofImage = others(mountsImageSocket);
  if (ofImage.length > 0)
    yield `service ${listed(ofImage)}: SDKs prefer ${IMAGE_SOCKET}, whose agent has no gRPC, SVIDs or tokens, and gives every key; mount only a volume of ${AGENT_SERVICE}`;
  const clients = others((service) => volumesOf(service).some((name) => volumes.includes(name)));
  if (clients.length + ofImage.length === 0 && !('include' in document))
    yield `no service reaches ${AGENT_SERVICE}: mount its volume, as in dstack:/run/dstack:ro`;

  const declared = tableOf(document['volumes']);
  const onDisk = volumes.filter((name) => tableOf(tableOf(declared[name])['driver_opts'])['type'] !== 'tmpfs');
  if (onDisk.length > 0)
    yield `volume ${listed(onDisk)} of ${AGENT_SERVICE} would keep private keys and expired files across a reboot; give it driver_opts: { type: tmpfs, device: tmpfs }`;
  if (!/^(always|unless-stopped)$/.test(String(agent['restart'])))
    yield `service ${AGENT_SERVICE} would stay down after it ends; add restart: always`;
}

const SOCKETS_OF_IMAGE = [IMAGE_SOCKET, '/var/run/tappd.sock'].map(onMachine);

export const mountsImageSocket = (service: Table): boolean =>
  mountsOf(service).some(({ type, source }) => type === 'bind' && SOCKETS_OF_IMAGE.includes(onMachine(source)));

const volumesOf = (service: Table): string[] =>
  mountsOf(service).flatMap(({ type, source }) => (type === 'volume' && source !== '' ? [source] : []));
