import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import type { AllowedEntries } from '../../../src/cli/chain/allowed-entries.ts';
import { runChainCommand } from '../../../src/cli/chain/command.ts';
import type { WaitingChange } from '../../../src/cli/chain/describe.ts';
import type { ChainAction, ChainOptions } from '../../../src/cli/chain/options.ts';
import type { NumberedFile, RoleFile } from '../../../src/cli/chain/safe-files.ts';
import type { ContractGeneration } from '../../../src/cli/dev/chain/development-chain.ts';
import { type AbiValue, contractFunction, type Hex } from '../../../src/kms/policy/chain/abi.ts';
import { Governance } from './governance.ts';
import { addRoot, APP_ID, COMPOSE, filled } from './machines.ts';
import { startTestChain } from './test-chain.ts';

export const DELAY = 3600;

interface Report {
  readonly transactions: readonly { readonly role: string; readonly to: Hex; readonly data: Hex }[];
  readonly batches: readonly NumberedFile[];
  readonly files: readonly RoleFile[];
  readonly waiting: readonly WaitingChange[];
  readonly waitingIsComplete: boolean;
  readonly allowed?: AllowedEntries['entries'];
  readonly done: boolean;
  readonly appId: Hex | null;
}

/** A DstackKms with one application, which a timelock owns, and an operator who runs `dstack chain` for its Safe. */
export async function startGoverned(generation: ContractGeneration = 'epochs') {
  const folder = mkdtempSync(join(tmpdir(), 'chain-'));
  const node = await startTestChain(generation);
  onTestFinished(() => node.stop().then(() => rmSync(folder, { recursive: true })));
  if (generation === 'epochs') await addRoot(node, 0);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
  const governance = await Governance.deploy(node.chain.url, DELAY);
  await governance.takeOver(node.kms, APP_ID);
  const path = (name: string): string => join(folder, name);

  /** @param name of the files, without `.json` */
  async function run(action: ChainAction, options: ChainOptions = {}, name?: string) {
    const safe = name === undefined ? {} : { safe: path(`${name}.json`) };
    const { text, json, status } = await runChainCommand(
      action,
      { contract: node.kms, chainId: 31_337, blockTag: 'latest', ...safe, ...options },
      { ETH_RPC_URL: node.chain.url },
    );
    // An explanation has no transactions.
    const report = { transactions: [], ...(json as Partial<Report>) } as Report;
    return { ...report, status, text, output: text.join('\n'), roles: report.transactions.map(({ role }) => role) };
  }

  /** Runs a command, and imports the files that it says to import now. */
  async function propose(action: ChainAction, options: ChainOptions, name: string) {
    const result = await run(action, options, name);
    expect(result.status, result.output).toBe(0);
    for (const { file, canImportNow } of result.files) if (canImportNow) await governance.importFile(file);
    return result;
  }

  /** The guide's steps: one round, and a last run that finds nothing to send. */
  async function complete(action: ChainAction, options: ChainOptions, name = 'round'): Promise<void> {
    await propose(action, options, name);
    await governance.passDelay();
    await propose(action, options, name);
    expect((await run(action, options, name)).output).toContain('Nothing is left to send.');
  }

  async function read(to: Hex, signature: string, ...args: AbiValue[]): Promise<boolean> {
    const call = contractFunction<AbiValue[], boolean>(signature, 'bool')(...args);
    return call.decode(await node.chain.rpc('eth_call', { to, data: call.data }, 'latest'));
  }

  /** The options that register a root whose keys consist of this byte, and which therefore has no evidence. */
  function root(byte: number, rootEpoch = 1): ChainOptions {
    const roots = path(`root-${byte}.keys`);
    writeFileSync(roots, JSON.stringify({ ca_pubkey: filled(byte, 91), k256_pubkey: filled(byte, 33) }));
    return { roots, rootEpoch, evidenceUrl: 'https://kms.example/root.json', insecureUnverified: true };
  }

  return {
    ...node,
    governance,
    path,
    run,
    propose,
    complete,
    read,
    root,
    importFile: (name: string) => governance.importFile(path(name)),
    filesOnDisk: (): string[] =>
      readdirSync(folder)
        .filter((name) => name.endsWith('.json'))
        .sort(),
  };
}
