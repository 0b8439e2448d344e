import { existsSync, statSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { choosePlatform } from '../../app/agent/choose-platform.js';
import { externalAccess } from '../../guest-agent/provisioning/external-access.js';
import { trustRoots } from '../../verifier/config/trust.js';
import { RUNTIME_EVENT_PATHS } from '../../attester/runtime-events.js';
import { type AgentConfig, DEFAULT_CONFIG_FILES, parseAgentConfig } from '../../guest-agent/config/agent-config.js';
import { type ConfigDocument, readConfigFiles, sourceOf } from '../../lib/config/config-files.js';
import { agentConfigErrors } from '../../app/config-errors.js';
import type { ListenerConfig } from '../../daemon/config/listener-config.js';
import { agentWeaknesses, assertAgentProfile } from '../../guest-agent/config/weaknesses.js';
import { NO_SYS_CONFIG } from '../../client/sys-config.js';
import { MAX_SOCKET_PATH } from '../../http/listen/unix-socket-file.js';
import { SILENT } from '../../lib/log/log.js';
import { CollateralFile } from '../../verifier/collateral/collateral-file.js';
import { IDENTITY_NEEDS_KMS } from '../../guest-agent/provisioning/agent-identity.js';
import { kmsUrlsOf, localKeys } from '../../guest-agent/provisioning/agent-keys.js';
import { isEnclave, readCompose, readSysConfig } from '../../guest-agent/provisioning/machine-files.js';
import { hostsOverlap, Rehearsal } from './rehearsal.js';
import { baseUrl } from '../../client/kms-call.js';
import { messageChain } from '../../lib/errors/base.js';

/** The host fills this directory when the guest boots, so it is missing where images are built. */
const HOST_SHARED = '/dstack/.host-shared/';

export async function checkAgent(file: string | null): Promise<readonly [ConfigDocument, Rehearsal]> {
  const document = readConfigFiles(file, DEFAULT_CONFIG_FILES);
  const config = parseAgentConfig(document.value, sourceOf(document));
  const rehearsal = await rehearseAgent(config);
  rehearsal.problems.unshift(...agentConfigErrors(config, document));
  return [document, rehearsal];
}

/** What would keep an agent from starting, apart from its device and its KMS. */
async function rehearseAgent(config: AgentConfig): Promise<Rehearsal> {
  const rehearsal = new Rehearsal();
  const { core } = config;
  const { collateralFile } = core;
  rehearsal.problems.push(...listenerProblems(config));
  await rehearsal.step('default.core.root_ca', () => trustRoots(core.rootCa, SILENT, true));
  await rehearsal.step('external.access', () => externalAccess(config, NO_SYS_CONFIG, SILENT));
  if (collateralFile !== null)
    await rehearsal.step('default.core.collateral_file', () => new CollateralFile(collateralFile, () => {}));
  const { directory, tokens } = config.identity;
  await rehearsal.step('identity.directory', () => {
    if (directory !== null && statSync(directory, { throwIfNoEntry: false })?.isDirectory() === false)
      throw new Error(`${directory} is not a directory`);
  });
  await rehearsal.step('identity.tokens', () => {
    for (const { file } of tokens)
      if (statSync(file, { throwIfNoEntry: false })?.isDirectory() === true)
        throw new Error(`${file} is a directory: name a file in it`);
  });

  const read = async <T>(path: string, what: string, reader: () => T): Promise<T | null> => {
    if (isEnclave(core) || !path.startsWith(HOST_SHARED) || existsSync(HOST_SHARED))
      return rehearsal.step(null, reader);
    rehearsal.notes.push(`not checked: ${what}, since ${path} exists only in the guest`);
    return null;
  };
  const compose = await read(core.composeFile, 'the compose file and its pin of the KMS', () =>
    readCompose(config, (mistake) => rehearsal.problems.push(mistake)),
  );
  const sys = await read(core.sysConfigFile, 'the system configuration', () => readSysConfig(config));
  rehearsal.weaknesses.push(...agentWeaknesses(config, compose));
  await rehearsal.step(null, () => assertAgentProfile(config, compose));
  if (compose === null) return rehearsal;
  await rehearsal.step(null, () => {
    const log = { ...SILENT, warn: (_fields: object, text: string) => void rehearsal.notes.push(`warning: ${text}`) };
    const keys = localKeys({ config, compose, runtimeEventLog: RUNTIME_EVENT_PATHS.log, log });
    const isWithoutKms = keys !== null && keys.keyProvider.kind !== 'kms';
    if (directory !== null && isWithoutKms) rehearsal.problems.push(`identity.directory: ${IDENTITY_NEEDS_KMS}`);
    if (tokens.length > 0 && isWithoutKms) rehearsal.problems.push(`identity.tokens: ${IDENTITY_NEEDS_KMS}`);
    if (keys === null && sys !== null) rehearseKmsUrls(kmsUrlsOf({ config, sys }), rehearsal);
  });
  if (sys !== null && (core.platform === 'development' || core.platform === 'fixture'))
    await rehearsal.step('default.core.simulator', () =>
      choosePlatform({ ...sys, core, compose, clock: () => Date.now() / 1000, environment: {} }),
    );
  return rehearsal;
}

/** The agent passes over an unusable address, as long as there is another. */
function rehearseKmsUrls(urls: readonly string[], { problems, notes }: Rehearsal): void {
  const mistakes = urls.flatMap((url) => {
    try {
      baseUrl(url);
      return [];
    } catch (error) {
      return [messageChain(error)];
    }
  });
  if (mistakes.length < urls.length) notes.push(...mistakes.map((mistake) => `warning: ${mistake}`));
  else
    problems.push(
      ...mistakes,
      'default.core.provisioning.kms_urls: needed, since the system configuration names no https KMS',
    );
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
