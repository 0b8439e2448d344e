// Mistakes with which the agents of a machine would not start, or would obey the host. Each costs a new version to mend.
import { agentWeakChoices } from '../../guest-agent/config/weak-choices.ts';
import { type AgentConfig, parseAgentConfig } from '../../guest-agent/config/agent-config.ts';
import { mergeDocuments } from '../../lib/config/merge.ts';
import { parseConfigText } from '../../lib/config/load-file.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import {
  AGENT_PORT,
  AGENT_SERVICE,
  AGENT_SETTINGS,
  agentService,
  HOST_SHARED,
  IMAGE_SOCKET,
} from '../shared/compose/agent-service.ts';
import type { ComposeSource } from '../shared/compose/docker-compose.ts';
import { mountsOf, publishesTcp } from '../shared/compose/short-forms.ts';
import { hasVariable, withDefaults } from '../shared/compose/template.ts';
import { assignmentsOf, listOf, shortOr, type Table, tableOf } from '../shared/compose/tree.ts';
import { listed } from '../shared/compose/warnings/application.ts';
import { isPinned } from '../shared/compose/warnings/images.ts';
import { onMachine } from '../shared/compose/warnings/paths.ts';
import type { CommandResult } from '../command-result.ts';
import { type Holders, holdersOf } from './agent-rights.ts';
import { volumeFaults } from './agent-volumes.ts';

/** Those settings of the image that decide whether others are valid. */
const PACKAGED = { default: { core: { platform: 'agent' } }, internal: { address: 'unix:/run/dstack/dstack.sock' } };

/** @throws CommandError USAGE */
export function printAgentService(image: string): CommandResult {
  if (!/^\w[\w./:@-]*$/.test(image))
    throw new CommandError('USAGE', '--print-agent takes an image, such as registry.example.com/dstack-agent@sha256:…');
  const compose = agentService(image);
  return {
    text: compose.split('\n'),
    warnings: ['Give each of your services `dstack:/run/dstack:ro` under volumes, and not /var/run/dstack.sock.'],
    json: { compose },
  };
}

/**
 * @param runner of `app-compose.json`
 * @throws CommandError REFUSED naming every fault
 */
export function checkAgentService(
  { document, services }: ComposeSource,
  runner: unknown,
  isDevelopment: boolean,
): { warnings: string[]; holders: Holders[] } {
  const faults = [...services].flatMap(([name, service]) =>
    listOf(service['ports']).some((entry) => publishesTcp(entry, AGENT_PORT))
      ? [
          `services.${name}.ports: the agent of the OS image has the machine's port ${AGENT_PORT}; publish another, as in 8091:${AGENT_PORT}`,
        ]
      : [],
  );
  const agent = services.get(AGENT_SERVICE);
  for (const [name, service] of services)
    if (name !== AGENT_SERVICE && isLikeAgent(service))
      faults.push(`services.${name}: the agent is checked only under the name ${AGENT_SERVICE}; rename this service`);
  const warnings: string[] = [];
  const holders: Holders[] = [];
  if (agent !== undefined) {
    const at = `services.${AGENT_SERVICE}`;
    // nerdctl refuses a config with `content`, and ignores the `driver_opts` that keep private keys off the disk.
    if (runner !== 'docker-compose')
      faults.push(
        `runner in app-compose.json: only Docker Compose gives ${AGENT_SERVICE} its settings and keeps its volumes in memory; take out runner, and snapshotter with it`,
      );
    for (const [key, fault] of faultsOf(agent, isDevelopment)) faults.push(`${at}.${key}: ${fault}`);
    try {
      const settings = settingsOf(agent, tableOf(document['configs']));
      if (settings !== null) {
        faults.push(...volumeFaults(agent, { document, services }, settings));
        holders.push(...holdersOf(agent, services, settings));
      }
      const weak = settings === null ? [] : agentWeakChoices(settings);
      if (weak.length > 0) warnings.push(`${at}.configs: these settings give up a protection: ${listed(weak)}`);
    } catch (error) {
      if (!(error instanceof ConfigError)) throw error;
      faults.push(`${at}.configs: ${messageChain(error).replaceAll(/\n\s*/g, ' ')}`);
    }
  }
  if (faults.length === 0) return { warnings, holders };
  const lines = [
    'these faults concern the agents of the machine; nothing was written',
    ...faults.map((one) => `  ${one}`),
  ];
  throw new CommandError(
    'REFUSED',
    [...lines, '`dstack init --print-agent <image>` prints a correct service.'].join('\n'),
  );
}

/** True if the service has the mounts that the agent needs, and its settings or the folder of its socket. */
function isLikeAgent(service: Table): boolean {
  const targets = mountsOf(service).map(({ target }) => target);
  const hasSettings = listOf(service['configs']).some((entry) => tableOf(entry)['target'] === AGENT_SETTINGS);
  return (
    targets.includes(IMAGE_SOCKET) && targets.includes(HOST_SHARED) && (hasSettings || targets.includes('/run/dstack'))
  );
}

function* faultsOf(agent: Table, isDevelopment: boolean): Iterable<readonly [key: string, fault: string]> {
  if (!isDevelopment && ('build' in agent || !isPinned(String(agent['image']))))
    yield ['image', 'this container holds every key, so name its image with @sha256:…, and do not build it here'];
  const mountAt = (path: string) =>
    mountsOf(agent).find(
      ({ type, source, target }) => type === 'bind' && target === path && onMachine(source) === onMachine(path),
    );
  if (mountAt(IMAGE_SOCKET) === undefined)
    yield ['volumes', `the evidence comes from the OS image's agent, so add ${IMAGE_SOCKET}:${IMAGE_SOCKET}`];
  if (mountAt(HOST_SHARED)?.isReadOnly !== true)
    yield ['volumes', `the agent reads the keys of the boot, so it needs ${HOST_SHARED}:${HOST_SHARED}:ro`];
  const sealable = assignmentsOf(agent['environment']).flatMap(([name, value]) =>
    value === null || hasVariable(`${name}=${value}`) ? [name] : [],
  );
  if (sealable.length > 0) yield ['environment', `the host could choose ${listed(sealable)}; write a fixed value`];
  if ('env_file' in agent)
    yield ['env_file', 'the host could choose its variables; write fixed values under environment'];
  if (!/^(0|root)(:|$)/.test(String(agent['user'] ?? 0))) yield ['user', 'only root can read the keys; take it out'];
  if ('profiles' in agent) yield ['profiles', 'the machine would not start the agent; take it out'];
  if ('working_dir' in agent)
    yield ['working_dir', 'the agent would obey a dstack.toml that it finds there; take it out'];
  if (agent['network_mode'] === 'host')
    yield ['network_mode', `the agent of the OS image has the machine's port ${AGENT_PORT}; take it out`];
}

/**
 * @returns null if the Compose file does not fix them
 * @throws ConfigError for settings that the agent would refuse, or would not find
 */
function settingsOf(agent: Table, configs: Table): AgentConfig | null {
  const granted = listOf(agent['configs']);
  const targetOf = (entry: unknown): string => String(tableOf(entry)['target']);
  if (granted.length > 0 && !granted.some((entry) => /^\/etc\/dstack\/dstack\.(toml|json)$/.test(targetOf(entry))))
    throw new ConfigError('CONFIG_INVALID', `the agent reads its settings from ${AGENT_SETTINGS}; give that as target`);
  if (granted.length === 0) return parseAgentConfig(PACKAGED, AGENT_SETTINGS);
  const entry = granted.find((one) => targetOf(one) === AGENT_SETTINGS);
  const { content } = tableOf(configs[shortOr(entry, 'source') ?? '']);
  // Other sources, and variables, are findings about unmeasured code.
  if (typeof content !== 'string' || hasVariable(content)) return null;
  const settings = parseConfigText(withDefaults(content), AGENT_SETTINGS);
  return parseAgentConfig(mergeDocuments(PACKAGED, settings), AGENT_SETTINGS);
}
