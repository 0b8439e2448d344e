import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { DevelopmentChain, OWNER, type Receipt } from '../../../src/cli/dev/chain/development-chain.ts';
import {
  type AbiValue,
  contractFunction,
  type Hex,
  keccak,
  ZERO_ADDRESS,
  ZERO_HASH,
} from '../../../src/kms/policy/chain/abi.ts';

export interface SafeCall {
  readonly to: Hex;
  readonly data: Hex;
  readonly value?: string;
}

const SAFE_ARTIFACTS = '@safe-global/safe-contracts/build/artifacts/contracts';
const SAFE_TRANSACTION = 'address,uint256,bytes,uint8,uint256,uint256,uint256,address,address';
const [CALL, DELEGATE_CALL] = [0n, 1n];
const EXECUTION_SUCCESS = keccak('ExecutionSuccess(bytes32,uint256)');

/** A Safe 1.4.1 that needs two of its three owners, and an OpenZeppelin timelock in which it has every role. */
export class Governance {
  readonly safe: Hex;
  readonly timelock: Hex;
  readonly multiSend: Hex;
  /** The timelock's first delay. */
  readonly delaySeconds: number;
  readonly #chain: DevelopmentChain;
  readonly #signers: readonly Hex[];

  private constructor(
    chain: DevelopmentChain,
    { safe, timelock, multiSend }: Record<'safe' | 'timelock' | 'multiSend', Hex>,
    signers: readonly Hex[],
    delaySeconds: number,
  ) {
    this.#chain = chain;
    this.safe = safe;
    this.timelock = timelock;
    this.multiSend = multiSend;
    this.#signers = signers;
    this.delaySeconds = delaySeconds;
  }

  /** @param url of anvil, whose second to fourth accounts own the Safe */
  static async deploy(url: string, delaySeconds: number): Promise<Governance> {
    const chain = new DevelopmentChain(url);
    const owners = (await chain.rpc<Hex[]>('eth_accounts')).slice(1, 4);
    const singleton = await chain.deploy(artifact(`${SAFE_ARTIFACTS}/Safe.sol/Safe.json`));
    const multiSend = await chain.deploy(
      artifact(`${SAFE_ARTIFACTS}/libraries/MultiSendCallOnly.sol/MultiSendCallOnly.json`),
    );
    const safe = await chain.deploy(
      artifact(`${SAFE_ARTIFACTS}/proxies/SafeProxy.sol/SafeProxy.json`),
      'address',
      singleton,
    );
    const setup = 'setup(address[],uint256,address,bytes,address,address,uint256,address)';
    await chain.send(safe, setup, owners, 2n, ZERO_ADDRESS, '0x', ZERO_ADDRESS, ZERO_ADDRESS, 0n, ZERO_ADDRESS);
    const timelock = await chain.deploy(
      artifact('@openzeppelin/contracts/build/contracts/TimelockController.json'),
      'uint256,address[],address[],address',
      BigInt(delaySeconds),
      [safe],
      [safe],
      ZERO_ADDRESS,
    );
    // A Safe takes signatures in the order of their owners' addresses.
    const signers = owners
      .slice(0, 2)
      .map((owner) => owner.toLowerCase() as Hex)
      .sort();
    return new Governance(chain, { safe, timelock, multiSend }, signers, delaySeconds);
  }

  /** Does what Safe's site does with a file of the Transaction Builder. @throws Error if the batch reverts */
  async importFile(path: string): Promise<Receipt> {
    const batch = JSON.parse(readFileSync(path, 'utf8')) as { chainId: string; transactions: SafeCall[] };
    if (BigInt(batch.chainId) !== BigInt(await this.#chain.rpc<Hex>('eth_chainId')))
      throw new Error(`${path} is for chain ${batch.chainId}`);
    return this.send(batch.transactions);
  }

  /** One transaction of the Safe, which two owners approve. @throws Error if any call reverts */
  async send(calls: readonly SafeCall[]): Promise<Receipt> {
    const [only, ...others] = calls;
    if (only === undefined) throw new Error('the batch is empty');
    const action =
      others.length === 0
        ? [only.to, BigInt(only.value ?? 0), only.data, CALL]
        : [this.multiSend, 0n, multiSendData(calls), DELEGATE_CALL];
    // Without gas limits or refunds, the whole transaction reverts with its call.
    const transaction = [...action, 0n, 0n, 0n, ZERO_ADDRESS, ZERO_ADDRESS];
    const nonce = await this.#read<bigint>(this.safe, 'nonce()', 'uint256');
    const hash = await this.#read<Hex>(
      this.safe,
      `getTransactionHash(${SAFE_TRANSACTION},uint256)`,
      'bytes32',
      ...transaction,
      nonce,
    );
    const approval = contractFunction('approveHash(bytes32)')(hash).data;
    for (const from of this.#signers) await this.#chain.transact({ from, to: this.safe, data: approval });
    // With v = 1, r names an owner who has approved the hash on the chain.
    const signatures = this.#signers.map((owner) => `${word(owner)}${word(0)}01`).join('');
    const execution = `execTransaction(${SAFE_TRANSACTION},bytes)`;
    const receipt = await this.#chain.send(this.safe, execution, ...transaction, `0x${signatures}`);
    if (!JSON.stringify(receipt.logs).includes(EXECUTION_SUCCESS)) throw new Error('the Safe executed nothing');
    return receipt;
  }

  /** Schedules one call with the shortest delay. @returns a function that executes it */
  async schedule(to: Hex, signature: string, ...args: AbiValue[]): Promise<() => Promise<Receipt>> {
    const operation = [to, 0n, contractFunction(signature)(...args).data, ZERO_HASH, ZERO_HASH];
    const types = 'address,uint256,bytes,bytes32,bytes32';
    const toTimelock = (name: string, ...values: AbiValue[]): Promise<Receipt> =>
      this.send([{ to: this.timelock, data: contractFunction(name)(...values).data }]);
    await toTimelock(`schedule(${types},uint256)`, ...operation, await this.#presentDelay());
    return () => toTimelock(`execute(${types})`, ...operation);
  }

  /** Moves the chain's clock ahead by the timelock's present delay, and mines a block. */
  async passDelay(): Promise<void> {
    await this.#chain.rpc('evm_increaseTime', Number(await this.#presentDelay()));
    await this.#chain.rpc('anvil_mine');
  }

  /** Hands contracts of anvil's first account to the timelock, which takes one delay. */
  async takeOver(...contracts: readonly Hex[]): Promise<void> {
    const acceptances = [];
    for (const contract of contracts) {
      await this.#chain.send(contract, 'transferOwnership(address)', this.timelock);
      acceptances.push(await this.schedule(contract, 'acceptOwnership()'));
    }
    await this.passDelay();
    for (const accept of acceptances) await accept();
  }

  #presentDelay(): Promise<bigint> {
    return this.#read(this.timelock, 'getMinDelay()', 'uint256');
  }

  async #read<T>(to: Hex, signature: string, returns: string, ...args: AbiValue[]): Promise<T> {
    const call = contractFunction<AbiValue[], T>(signature, returns)(...args);
    return call.decode(await this.#chain.rpc('eth_call', { from: OWNER, to, data: call.data }, 'latest'));
  }
}

function artifact(path: string): Hex {
  return (createRequire(import.meta.url)(path) as { bytecode: Hex }).bytecode;
}

export function multiSendData(calls: readonly SafeCall[]): Hex {
  const packed = calls.map(
    ({ to, value = '0', data }) => `00${to.slice(2)}${word(value)}${word((data.length - 2) / 2)}${data.slice(2)}`,
  );
  return contractFunction('multiSend(bytes)')(`0x${packed.join('')}`).data;
}

function word(value: string | number): string {
  return BigInt(value).toString(16).padStart(64, '0');
}
