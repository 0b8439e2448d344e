import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageFolder } from '../../../lib/files/build-version.ts';
import { type DstackProcess, supervise } from '../child.ts';

export const DEVELOPMENT_CHAIN_ID = 31_337;

export interface Anvil extends DstackProcess {
  readonly url: string;
}

/** Runs the arguments, and ends them when standard input closes: the kernel does that however this process ends. */
const END_WITH_PARENT = 'exec 3<&0; { read -r _ <&3; kill $$; } >/dev/null 2>&1 & exec "$@"';

/** A program of Foundry: from its npm package where that is installed, else from PATH. */
export function foundryProgram(name: 'anvil' | 'cast'): string {
  const machine = `${process.platform}-${process.arch === 'x64' ? 'amd64' : process.arch}`;
  try {
    return createRequire(import.meta.url).resolve(`@foundry-rs/${name}-${machine}/bin/${name}`);
  } catch {
    return name;
  }
}

/** A clone gets Foundry when it first needs it. The installed package downloads nothing. */
async function installInClone(): Promise<void> {
  const installer = pathToFileURL(join(packageFolder(), 'scripts/setup/packages.mjs'));
  if (!existsSync(installer)) return;
  const { installPackages } = (await import(installer.href)) as { installPackages(tools: string[]): Promise<void> };
  await installPackages(['evm']);
}

/** Starts an EVM node on a free port of the loopback interface. */
export async function startAnvil(args: readonly string[] = []): Promise<Anvil> {
  if (foundryProgram('anvil') === 'anvil') await installInClone();
  const fixed = ['--host', '127.0.0.1', '--port', '0', '--chain-id', String(DEVELOPMENT_CHAIN_ID), '--no-cors'];
  const child = spawn('sh', ['-c', END_WITH_PARENT, 'sh', foundryProgram('anvil'), ...fixed, ...args], {
    detached: true,
  });
  const node = supervise('anvil', child);
  let [output, errors] = ['', ''];
  child.stderr.on('data', (chunk: Buffer) => (errors = (errors + chunk.toString()).slice(-500)));
  const url = await new Promise<string>((resolve, reject) => {
    child.stdout.on('data', function read(chunk: Buffer) {
      output += chunk.toString();
      const address = /Listening on (\S+)\s/.exec(output)?.[1];
      if (address === undefined) return;
      child.stdout.off('data', read).resume();
      resolve(`http://${address}`);
    });
    child.once('error', reject).once('close', (status) => {
      const reason = status === 127 ? 'install Foundry, or run `npm install -g @foundry-rs/anvil`' : errors.trim();
      reject(new Error(`cannot start anvil: ${reason}`));
    });
  });
  return { ...node, url };
}
