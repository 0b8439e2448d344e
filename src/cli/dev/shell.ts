import { homedir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { quoted } from '../shell-word.ts';
import type { System } from './bring-up.ts';
import { foundryProgram } from './chain/anvil.ts';
import { DSTACK } from './child.ts';

/** A path as a person types it in a shell: below `~` if possible, quoted if necessary. */
export function typed(path: string): string {
  const below = relative(homedir(), path);
  const short = below.startsWith('..') ? path : `~/${below}`;
  return /^[\w./~-]+$/.test(short) ? short : quoted(path);
}

export interface SystemVariables {
  readonly variables: Readonly<Record<string, string>>;
  /** To put before `PATH`. */
  readonly programFolders: readonly string[];
}

/** The variables by which `dstack`, every dstack SDK and SPIFFE libraries use this system. */
export function systemVariables({ directory, agentSocket, tappdSocket, chainUrl }: System): SystemVariables {
  const castFolder = chainUrl === undefined ? '.' : dirname(foundryProgram('cast'));
  return {
    variables: {
      DSTACK_SIMULATOR_ENDPOINT: agentSocket,
      TAPPD_SIMULATOR_ENDPOINT: tappdSocket,
      ...(chainUrl === undefined ? {} : { ETH_RPC_URL: chainUrl }),
      SPIFFE_ENDPOINT_SOCKET: `unix://${pathToFileURL(agentSocket).pathname}`,
      DSTACK_DEV_DIR: directory,
    },
    programFolders: castFolder === '.' ? [] : [castFolder],
  };
}

/** Shell commands that set those variables, and define `dstack`. */
export function shellEnvironment(system: System): string {
  const { variables, programFolders } = systemVariables(system);
  return [
    ...Object.entries(variables).map(([name, value]) => `export ${name}=${quoted(value)}`),
    ...programFolders.map((folder) => `export PATH=${quoted(folder)}:"$PATH"`),
    `dstack() { ${dstackInvocation()}; }`,
    '',
  ].join('\n');
}

/** Shell words that run this `dstack` with the arguments of a function or script. */
export function dstackInvocation(): string {
  return `${quoted(process.execPath)} ${quoted(DSTACK)} "$@"`;
}

/** Path of the file with these commands. */
export function environmentFile(directory: string): string {
  return join(directory, 'env');
}
