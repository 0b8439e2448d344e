// The Compose service that runs our agent beside that of the OS image (docs/guides/agent-container.md).

/** Commands recognise the service by this name. */
export const AGENT_SERVICE = 'dstack-agent';

/** The volume of the socket that gives every key. Its name is fixed, so that each mount of it can be seen as that. */
export const MAIN_VOLUME = 'dstack';

/** The machine's paths that the service mounts, each at the same path. */
export const IMAGE_SOCKET = '/var/run/dstack.sock';
export const HOST_SHARED = '/dstack/.host-shared';

export const AGENT_SETTINGS = '/etc/dstack/dstack.toml';

/** The agent of every OS image listens on this port of the machine, and ours on this port of its container. */
export const AGENT_PORT = 8090;

/** A Compose file with only that service. */
export const agentService = (image: string): string => `services:
  ${AGENT_SERVICE}:
    image: ${image}
    restart: always
    cap_drop: [ALL]
    ports: ['8091:${AGENT_PORT}']
    volumes:
      - ${IMAGE_SOCKET}:${IMAGE_SOCKET}
      - ${HOST_SHARED}:${HOST_SHARED}:ro
      - ${MAIN_VOLUME}:/run/dstack
volumes:
  ${MAIN_VOLUME}:
    driver_opts: { type: tmpfs, device: tmpfs }`;
