import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { HttpClient } from '../../../http/client/client.ts';
import { type AbiValue, contractFunction, type Hex, ZERO_HASH } from '../../../kms/policy/chain/abi.ts';
import { packageFolder } from '../../../lib/files/build-version.ts';

/** Anvil's first account. It is unlocked, so nothing here signs. */
export const OWNER: Hex = '0xf39fd6e51aad88f6f4ce6ab8827279cfffb92266';
/** Where an ERC-1967 proxy keeps the address of its implementation. */
export const IMPLEMENTATION_SLOT = '0x360894a13ba1a3210667c828492db98dca3e2076cc3735a920a3ca505d382bbc';

const ARTIFACT = join(packageFolder(), 'fixtures/chain/contracts.json');
const TIMEOUT_MS = 30_000;

export type ContractGeneration = 'old' | 'epochs';

export interface Receipt {
  readonly status: Hex;
  readonly contractAddress: Hex;
  readonly logs: readonly { readonly address: Hex }[];
}

/** The bytecode of a contract in contracts/. */
export function bytecode(name: 'OldApp' | 'EpochApp' | 'OldKms' | 'EpochKms' | 'ERC1967Proxy'): Hex {
  return (JSON.parse(readFileSync(ARTIFACT, 'utf8')) as { bytecode: Record<typeof name, Hex> }).bytecode[name];
}

/** Deploys and changes the development contracts on anvil. */
export class DevelopmentChain {
  readonly url: string;
  readonly #http = new HttpClient();

  constructor(url: string) {
    this.url = url;
  }

  async rpc<T>(method: string, ...params: unknown[]): Promise<T> {
    const { body } = await this.#http.request(this.url, {
      body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
      headers: { 'content-type': 'application/json' },
      timeoutMs: TIMEOUT_MS,
      maxBytes: 1024 * 1024,
    });
    const { result, error } = JSON.parse(body.toString()) as { result: T; error?: { message: string } };
    if (error !== undefined) throw new Error(`${method}: ${error.message}`);
    return result;
  }

  /** Waits until it is mined. @throws Error with the reason of a revert */
  async transact(fields: { readonly from?: string; readonly to?: string; readonly data: string }): Promise<Receipt> {
    const transaction = { from: OWNER, gas: '0x989680', ...fields };
    const hash = await this.rpc<Hex>('eth_sendTransaction', transaction);
    for (const end = performance.now() + TIMEOUT_MS; performance.now() < end; await delay(5)) {
      const receipt = await this.rpc<Receipt | null>('eth_getTransactionReceipt', hash);
      if (receipt?.status === '0x1') return receipt;
      if (receipt !== null) break;
    }
    // Only a call tells the reason.
    await this.rpc('eth_call', transaction, 'latest');
    throw new Error(`transaction ${hash} failed`);
  }

  /** Calls a function as the owner. */
  send(to: Hex, signature: string, ...args: AbiValue[]): Promise<Receipt> {
    return this.transact({ to, data: contractFunction(signature)(...args).data });
  }

  /** @param types of the constructor's arguments */
  async deploy(code: Hex, types = '', ...args: AbiValue[]): Promise<Hex> {
    const encoded = contractFunction(`constructor(${types})`)(...args).data.slice(10);
    return (await this.transact({ data: code + encoded })).contractAddress;
  }

  /** @returns the address of the proxy */
  async deployKms(generation: ContractGeneration): Promise<Hex> {
    const app = await this.deploy(bytecode(generation === 'old' ? 'OldApp' : 'EpochApp'));
    const kms = await this.deploy(bytecode(generation === 'old' ? 'OldKms' : 'EpochKms'));
    const initialize = contractFunction('initialize(address,address)')(OWNER, app);
    return this.deploy(bytecode('ERC1967Proxy'), 'address,bytes', kms, initialize.data);
  }

  /** Registers an application for any device, with its contract at a chosen id. No real chain allows that choice. */
  async placeApp(kms: Hex, appId: Hex, composeHash: Hex): Promise<void> {
    const { data } = contractFunction('appImplementation()')();
    await this.rpc('anvil_setCode', appId, await this.rpc('eth_getCode', kms, 'latest'));
    await this.rpc(
      'anvil_setStorageAt',
      appId,
      IMPLEMENTATION_SLOT,
      await this.rpc('eth_call', { to: kms, data }, 'latest'),
    );
    await this.send(
      appId,
      'initialize(address,bool,bool,bool,bytes32,bytes32)',
      OWNER,
      false,
      false,
      true,
      ZERO_HASH,
      composeHash,
    );
    await this.send(kms, 'registerApp(address)', appId);
  }
}
