import { homedir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { System } from './bring-up.js';
import { foundryProgram } from './chain/anvil.js';
import { DSTACK } from './child.js';

/** A path as a person types it in a shell: below `~` if possible, quoted if necessary. */
export function typed(path: string): string {
  const below = relative(homedir(), path);
  const short = below.startsWith('..') ? path : `~/${below}`;
  return /^[\w./~-]+$/.test(short) ? short : quoted(path);
}

/** Shell commands after which `dstack`, every dstack SDK and SPIFFE libraries use this system. */
export function shellEnvironment({ directory, agentSocket, tappdSocket, chainUrl }: System): string {
  return [
    `export DSTACK_SIMULATOR_ENDPOINT=${quoted(agentSocket)}`,
    `export TAPPD_SIMULATOR_ENDPOINT=${quoted(tappdSocket)}`,
    ...(chainUrl === undefined ? [] : castEnvironment(chainUrl)),
    `export SPIFFE_ENDPOINT_SOCKET=${quoted(`unix://${pathToFileURL(agentSocket).pathname}`)}`,
    `export DSTACK_DEV_DIR=${quoted(directory)}`,
    `dstack() { ${quoted(process.execPath)} ${quoted(DSTACK)} "$@"; }`,
    '',
  ].join('\n');
}

function castEnvironment(chainUrl: string): readonly string[] {
  const folder = dirname(foundryProgram('cast'));
  return [
    `export ETH_RPC_URL=${quoted(chainUrl)}`,
    ...(folder === '.' ? [] : [`export PATH=${quoted(folder)}:"$PATH"`]),
  ];
}

/** Path of the file with these commands. */
export function environmentFile(directory: string): string {
  return join(directory, 'env');
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
