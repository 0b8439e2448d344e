// The command loads this folder only for `--contract`.
import type { AnswerOptions } from '../../../attestation/verdict/request.js';
import { readExpected } from '../../../attestation/verdict/expected-values.js';
import type { Expected } from '../../../attestation/verdict/options.js';
import type { Hex } from '../../../kms/policy/chain/abi.js';
import { Chain, type View } from '../../../kms/policy/chain/chain.js';
import { hex } from '../../../lib/encoding/hex.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import type { PolicyError } from '../../../lib/errors/policy-error.js';
import { type ChainPlace, configOfOptions } from '../../chain/config-of-options.js';
import { withContract } from './checks.js';
import { readGovernance } from './governance.js';
import { type ContractReport, reportOf } from './report.js';
import { askContract, type Machine, type Standing } from './standing.js';
import { assertRightPlace } from './place.js';

/** Milliseconds for which one request waits out a rate limit. Visitors often use free endpoints. */
const RATE_LIMIT_MS = 10_000;

/** One verdict's reading of the chain. The options alone say which contract, endpoints and application it asks about. */
export class ContractReading {
  readonly #chain: Chain;
  readonly #appId: Hex;
  /** Remembered, so that a silent chain is waited for only once. */
  #outage: PolicyError | null = null;
  #decidedAt: View | null = null;

  /**
   * @param clock the present in Unix seconds, whatever time the evidence is judged at
   * @throws CommandError USAGE
   */
  constructor(place: ChainPlace, expected: Expected, environment: NodeJS.ProcessEnv, clock: () => number) {
    const config = configOfOptions(place, environment);
    const [appId] = readExpected(expected).appId ?? [];
    if (config === null || appId === undefined)
      throw new CommandError(
        'USAGE',
        'to ask a contract, give all of --contract, --chain-id, --app-id, and --rpc-url or ETH_RPC_URL',
      );
    this.#appId = `0x${hex(appId)}`;
    this.#chain = new Chain(config, { environment, clock, waitMs: RATE_LIMIT_MS, isPatient: true });
  }

  /**
   * Returns the options of a verdict that asks the contract.
   * @throws CommandError USAGE for another chain, or an address that is no DstackKms
   */
  async demandedIn(options: AnswerOptions): Promise<AnswerOptions> {
    this.#outage = await assertRightPlace(this.#chain);
    // An enclave measures no id, so the comparison has to wait until the platform is known.
    const { appId: _appId, ...expected } = options.expected ?? {};
    return {
      ...options,
      expected,
      withContract: (found, request) => withContract(found, request, this.#appId, (machine) => this.#ask(machine)),
    };
  }

  /** The contracts' owners and waiting changes at the block of the verdict; null if no block gave a verdict. */
  async report(): Promise<ContractReport | null> {
    const view = this.#decidedAt;
    return view && reportOf(view, this.#appId, await readGovernance(view, this.#chain.quorum, this.#appId));
  }

  close(): Promise<void> {
    return this.#chain.close();
  }

  async #ask(machine: Machine): Promise<Standing> {
    if (this.#outage !== null) throw this.#outage;
    return this.#chain.with(async (view) => {
      const standing = await askContract(view, machine);
      this.#decidedAt = view;
      return standing;
    });
  }
}
