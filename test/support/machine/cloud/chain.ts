import { setTimeout as delay } from 'node:timers/promises';
import { type Anvil, startAnvil } from '../../../../src/cli/dev/chain/anvil.ts';
import { type ContractGeneration, DevelopmentChain, OWNER } from '../../../../src/cli/dev/chain/development-chain.ts';
import { type AbiValue, contractFunction, type Hex } from '../../../../src/kms/policy/chain/abi.ts';
import { Governance } from '../../chain/governance.ts';
import { type ProviderName, LOG_RANGE, Providers } from './providers.ts';
import type { CaName, PublicCas } from './public-cas.ts';

/** The reader's funded account: the first of every anvil, whose key is public. */
export const WALLET = {
  address: OWNER,
  key: '0xac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80',
} as const;
export const DELAY_SECONDS = 48 * 3600;

/** A block for each transaction and every two seconds. The finalized one is two behind. */
const NODE_OPTIONS = ['--block-time', '2', '--mixed-mining', '--slots-in-an-epoch', '1', '--prune-history', '256'];

/** Resolves when all that is mined is finalized, and no KMS uses an earlier head. */
async function finalize(node: DevelopmentChain): Promise<void> {
  await node.rpc('anvil_mine', 3, 0);
  await delay(1100);
}

/** A copy of the chain on which the test can do what any owner could. */
export class ForgedChain {
  readonly node: DevelopmentChain;

  constructor(url: string) {
    this.node = new DevelopmentChain(url);
  }

  /** Calls a function of a contract as its owner, and finalizes that. */
  async sendAsOwner(to: Hex, signature: string, ...args: AbiValue[]): Promise<void> {
    const owner = contractFunction<[], Hex>('owner()', 'address')();
    const from = owner.decode(await this.node.rpc('eth_call', { to, data: owner.data }, 'latest'));
    await this.node.rpc('anvil_setBalance', from, `0x${(10n ** 20n).toString(16)}`);
    await this.node.transact({ from, to, data: contractFunction(signature)(...args).data });
    await finalize(this.node);
  }
}

/** The chain of the simulated cloud, with its providers, a Safe and a timelock. */
export class Chain {
  /** Reaches anvil directly, and sends as `WALLET`. */
  readonly node: DevelopmentChain;
  readonly governance: Governance;
  readonly #anvil: Anvil;
  readonly #providers: Providers;
  #fork: Anvil | undefined;

  private constructor(anvil: Anvil, governance: Governance, providers: Providers) {
    this.node = new DevelopmentChain(anvil.url);
    this.governance = governance;
    this.#anvil = anvil;
    this.#providers = providers;
  }

  /** @param delaySeconds the timelock's first delay */
  static async start(cas: PublicCas, delaySeconds = DELAY_SECONDS): Promise<Chain> {
    const anvil = await startAnvil(NODE_OPTIONS);
    // No provider searches the whole chain in one request.
    await new DevelopmentChain(anvil.url).rpc('anvil_mine', LOG_RANGE, 0);
    const governance = await Governance.deploy(anvil.url, delaySeconds);
    const providers = new Providers(cas, anvil.url);
    await providers.start();
    return new Chain(anvil, governance, providers);
  }

  async stop(): Promise<void> {
    this.#providers.stop();
    await this.#fork?.stop();
    await this.#anvil.stop();
  }

  /** An empty DstackKms behind its proxy, owned by `WALLET`. */
  async deployKms(generation: ContractGeneration): Promise<Hex> {
    const contract = await this.node.deployKms(generation);
    await this.node.rpc('anvil_mine', 3, 0);
    return contract;
  }

  finalize(): Promise<void> {
    return finalize(this.node);
  }

  /** Puts the chain's clock ahead of the machines', and finalizes. */
  async passDelay(): Promise<void> {
    await this.governance.passDelay();
    await this.finalize();
  }

  changeCa(provider: ProviderName, ca: CaName): void {
    this.#providers.changeCa(provider, ca);
  }

  /** Leads the names of all providers to one server, with a certificate from `ca`, which serves a copy of the chain. */
  async forge(ca: CaName): Promise<ForgedChain> {
    await this.endForgery();
    this.#fork = await startAnvil([
      ...NODE_OPTIONS,
      '--fork-url',
      this.#anvil.url,
      '--auto-impersonate',
      '--no-storage-caching',
    ]);
    this.#providers.redirect({ ca, nodeUrl: this.#fork.url });
    await finalize(this.forged.node);
    return this.forged;
  }

  get forged(): ForgedChain {
    if (this.#fork === undefined) throw new Error('no chain is forged');
    return new ForgedChain(this.#fork.url);
  }

  async endForgery(): Promise<void> {
    if (this.#fork === undefined) return;
    this.#providers.redirect();
    // A client that has seen the copy must not find the chain shorter.
    const heights = [this.#fork.url, this.#anvil.url].map((url) =>
      new DevelopmentChain(url).rpc<Hex>('eth_blockNumber'),
    );
    const [forged, genuine] = (await Promise.all(heights)).map(Number) as [number, number];
    if (forged > genuine) await this.node.rpc('anvil_mine', forged - genuine, 0);
    await this.#fork.stop();
    this.#fork = undefined;
    await this.finalize();
  }
}
