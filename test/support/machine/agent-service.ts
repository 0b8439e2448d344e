// Our agent's container, as docs/guides/agent-container.md adds it to an application.
import { parse } from 'yaml';
import { AGENT_SERVICE, agentService } from '../../../src/cli/shared/compose/agent-service.ts';
import { CHECKOUT } from './laptop.ts';
import { type Machine, REGISTRY } from './machine.ts';
import { VENDOR_FOLDER, VENDOR_SETTINGS } from './vendors.ts';

const TAG = `docker://${REGISTRY}/${AGENT_SERVICE}:1`;

/** The socket of the OS image's agent, and that of the service, as root finds them on a guest. */
export const IMAGE_SOCKET = '/var/run/dstack.sock';
export const SERVICE_SOCKET = '/var/lib/docker/volumes/dstack_dstack/_data/dstack.sock';

export const AGENT_VOLUMES = { dstack: { driver_opts: { type: 'tmpfs', device: 'tmpfs' } } } as const;

/** Pushes the image of `dstack build-agent`. @returns the service, with `/attestation` on port 8091 */
export async function publishAgentService(laptop: Machine): Promise<object> {
  await laptop.run(`skopeo copy --quiet oci-archive:${CHECKOUT}/build/dstack-agent.tar ${TAG}`);
  const printed = agentService(`${REGISTRY}/${AGENT_SERVICE}@${await agentDigest(laptop)}`);
  return (parse(printed) as { services: Record<typeof AGENT_SERVICE, object> }).services[AGENT_SERVICE];
}

export const agentDigest = (laptop: Machine): Promise<string> =>
  laptop.run(`skopeo inspect --format '{{.Digest}}' ${TAG}`);

/**
 * Files of one boot that give the service the simulated vendors; none for an application without it. The image stays as
 * it was published.
 * @param folder where the guest has them
 */
export function agentTrustFiles(appCompose: string, folder: string): Readonly<Record<string, string>> {
  const { docker_compose_file: text } = JSON.parse(appCompose) as { docker_compose_file: string };
  // A file without that name need not parse: it is for the real Compose to refuse.
  if (!text.includes(AGENT_SERVICE) || !(AGENT_SERVICE in (parse(text) as { services: object }).services)) return {};
  const volumes = [`${VENDOR_FOLDER}:${VENDOR_FOLDER}:ro`, `${folder}/agent.json:/etc/dstack/dstack.json:ro`];
  return {
    'agent.json': JSON.stringify({ default: { core: VENDOR_SETTINGS } }),
    'compose.json': JSON.stringify({ services: { [AGENT_SERVICE]: { volumes } } }),
  };
}

/** Calls a method of one of a guest's agents with curl. Rejects if the agent refuses. */
export async function callAgent(
  guest: Machine,
  socket: string,
  method: string,
  request: object = {},
): Promise<Record<string, unknown>> {
  const body = Buffer.from(JSON.stringify(request)).toString('base64');
  const curl = `curl -sS --fail-with-body --unix-socket ${socket} http://localhost/${method} --json @-`;
  return JSON.parse(await guest.run(`base64 -d <<<${body} | ${curl}`)) as Record<string, unknown>;
}
