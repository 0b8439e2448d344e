import { existsSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { choosePlatform } from '../../app/agent/choose-platform.ts';
import { checkStart, unpinnedKmsWarning } from '../../app/agent/start-checks.ts';
import { RUNTIME_EVENT_PATHS } from '../../attester/runtime-events.ts';
import { type AgentConfig, DEFAULT_CONFIG_FILES, parseAgentConfig } from '../../guest-agent/config/agent-config.ts';
import { type ConfigDocument, readConfigFiles, sourceOf } from '../../lib/config/config-files.ts';
import { agentConfigErrors } from '../../app/config-errors.ts';
import type { ListenerConfig } from '../../daemon/config/listener-config.ts';
import { agentWeakChoices } from '../../guest-agent/config/weak-choices.ts';
import { MAX_SOCKET_PATH } from '../../http/listen/unix-socket-file.ts';
import { SILENT } from '../../lib/log/log.ts';
import { CollateralFile } from '../../verifier/collateral/collateral-file.ts';
import { IDENTITY_NEEDS_KMS } from '../../guest-agent/provisioning/agent-identity.ts';
import { isEnclave, readCompose, readSysConfig } from '../../guest-agent/provisioning/machine-files.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { hostsOverlap, Rehearsal } from '../rehearsal.ts';

/** The host fills this directory when the guest boots, so it is missing where images are built. */
const HOST_SHARED = '/dstack/.host-shared/';

/** Its `problems` end the agent's start. */
export class AgentRehearsal extends Rehearsal {
  /** The agent starts with these, and gets its keys. */
  readonly mistakes: string[] = [];
  /** The agent starts with this, and gets no keys. */
  pinMistake: string | null = null;
}

/** Before a deployment, every mistake counts as a problem. */
export async function checkAgent(file: string | null): Promise<readonly [ConfigDocument, Rehearsal]> {
  const document = readConfigFiles(file, DEFAULT_CONFIG_FILES);
  const config = parseAgentConfig(document.value, sourceOf(document));
  const rehearsal = await rehearseAgent(config, document);
  rehearsal.problems.unshift(...rehearsal.mistakes);
  if (rehearsal.pinMistake !== null) rehearsal.problems.push(rehearsal.pinMistake);
  return [document, rehearsal];
}

/** The agent's own checks, and what it would find on opening its listeners and files. No device or KMS is asked. */
export async function rehearseAgent(config: AgentConfig, document: ConfigDocument): Promise<AgentRehearsal> {
  const rehearsal = new AgentRehearsal();
  rehearsal.mistakes.push(...agentConfigErrors(config, document));
  const { core } = config;
  const { collateralFile } = core;
  rehearsal.problems.push(...listenerProblems(config));
  if (collateralFile !== null)
    await rehearsal.step('default.core.collateral_file', () => new CollateralFile(collateralFile, SILENT));

  const read = async <T>(path: string, what: string, reader: () => T): Promise<T | null> => {
    if (isEnclave(core) || !path.startsWith(HOST_SHARED) || existsSync(HOST_SHARED))
      return rehearsal.step(null, reader);
    rehearsal.notes.push(`not checked: ${what}, since ${path} exists only in the guest`);
    return null;
  };
  const compose = await read(core.composeFile, 'the compose file and its pin of the KMS', () =>
    readCompose(config, (mistake) => rehearsal.mistakes.push(mistake)),
  );
  const sys = await read(core.sysConfigFile, 'the system configuration', () => readSysConfig(config));
  rehearsal.weakChoices.push(...agentWeakChoices(config));
  rehearsal.mistakes.push(...identityMistakes(config, compose === null || compose.keyProvider === 'kms'));
  const start = checkStart({ config, compose, sys, runtimeEventLog: RUNTIME_EVENT_PATHS.log, needsKeys: true });
  for (const { key, error } of start.refusals) rehearsal.refuse(key, error);
  rehearsal.notes.push(...start.warnings.map((text) => `warning: ${text}`));
  const unpinned = compose === null ? null : unpinnedKmsWarning(config, compose);
  if (unpinned !== null) rehearsal.notes.push(`warning: ${unpinned}`);
  rehearsal.pinMistake = start.pinMistake;
  if (compose !== null && sys !== null && (core.platform === 'development' || core.platform === 'fixture'))
    await rehearsal.step('default.core.simulator', () =>
      choosePlatform({ ...sys, core, compose, clock: () => Date.now() / 1000, environment: {} }),
    );
  return rehearsal;
}

function identityMistakes({ identity: { directory, tokens } }: AgentConfig, mayUseKms: boolean): string[] {
  const mistakes: string[] = [];
  const check = (key: string, path: string, mustBeFolder: boolean, otherwise: string): void => {
    if (!mayUseKms) mistakes.push(`${key}: ${IDENTITY_NEEDS_KMS}`);
    try {
      if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === !mustBeFolder)
        mistakes.push(`${key}: ${path} ${otherwise}`);
    } catch (error) {
      mistakes.push(`${key}: ${messageChain(error)}`);
    }
  };
  if (directory !== null) check('identity.directory', directory, true, 'is not a directory');
  for (const { file } of tokens) check('identity.tokens', file, false, 'is a directory: name a file in it');
  return [...new Set(mistakes)];
}

function listenerProblems({ internal, internalV0, external, guestApi, sockets }: AgentConfig): string[] {
  const named = [
    ...Object.entries({
      internal,
      'internal-v0': internalV0,
      external,
      'guest-api': guestApi?.required ? guestApi : null,
    }),
    ...sockets.map((socket, at) => [`sockets.${at}`, socket] as const),
  ].flatMap(([name, listener]) => (listener === null ? [] : [{ name, ...listener }]));
  const problems = named.flatMap((listener, at) => {
    const { name, address, port } = listener;
    const earlier = named.slice(0, at).find((other) => collide(listener, other));
    if (earlier !== undefined) return [`${name}: has the address of ${earlier.name}`];
    if (address.kind === 'unix' && isBelowFile(address.path)) return [`${name}.address: one of its folders is a file`];
    if (address.kind === 'unix')
      return Buffer.byteLength(address.path) > MAX_SOCKET_PATH
        ? [`${name}.address: the path of a socket has at most ${MAX_SOCKET_PATH} bytes`]
        : [];
    if (port === null) return [`${name}.port: needed with a ${address.kind} address`];
    return address.kind === 'tcp' && port > 65_535 ? [`${name}.port: must be at most 65535`] : [];
  });
  if (external?.tls === 'ra-tls' && external.address.kind !== 'tcp')
    problems.push('external.tls: "ra-tls" needs an IP address');
  return problems;
}

function isBelowFile(path: string): boolean {
  const folder = dirname(resolve(path));
  return existsSync(folder) ? !statSync(folder).isDirectory() : isBelowFile(folder);
}

function collide({ address: one, port }: ListenerConfig, { address: other, port: otherPort }: ListenerConfig): boolean {
  if (one.kind === 'unix') return other.kind === 'unix' && resolve(one.path) === resolve(other.path);
  if (!port || port !== otherPort) return false;
  return one.kind === 'tcp' && other.kind === 'tcp' ? hostsOverlap(one.host, other.host) : one.kind === other.kind;
}
