// The command loads this folder only for `--contract`.
import type { AnswerOptions } from '../../../attestation/verdict/request.ts';
import { readExpected } from '../../../attestation/verdict/expected-values.ts';
import type { Expected } from '../../../attestation/verdict/options.ts';
import type { Hex } from '../../../kms/policy/chain/abi.ts';
import type { View } from '../../../kms/policy/chain/block.ts';
import { Chain } from '../../../kms/policy/chain/chain.ts';
import { hex } from '../../../lib/encoding/hex.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { type ChainPlace, configOfOptions } from '../../chain/config-of-options.ts';
import { atNewestBlock } from '../../chain/newest-view.ts';
import { withEventReader } from '../../chain/progress.ts';
import { type PlacedStanding, withContract } from './checks.ts';
import { readGovernance, unreadGovernance } from './governance.ts';
import { type ContractReport, reportOf } from './report.ts';
import { type Machine, standingOf } from './standing.ts';
import { assertRightPlace } from './place.ts';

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
    this.#chain = new Chain(config, { environment, clock, waitMs: RATE_LIMIT_MS });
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

  /** The contracts' owners and waiting changes at the newest block; null if the chain gave no verdict. */
  async report(): Promise<ContractReport | null> {
    const [chain, appId, decidedAt] = [this.#chain, this.#appId, this.#decidedAt];
    if (decidedAt === null) return null;
    try {
      return await withEventReader(chain, (events) =>
        atNewestBlock(chain, async (view, findNewer) =>
          reportOf(view, appId, await readGovernance(view, events, appId, await findNewer())),
        ),
      );
    } catch (error) {
      if (!(error instanceof PolicyError)) throw error;
      return reportOf(decidedAt, appId, unreadGovernance(error));
    }
  }

  close(): Promise<void> {
    return this.#chain.close();
  }

  async #ask(machine: Machine): Promise<PlacedStanding> {
    if (this.#outage !== null) throw this.#outage;
    const { answer, voters } = await this.#chain.agreed(standingOf(machine));
    const { view } = voters[0];
    this.#decidedAt = view;
    return { ...answer, place: `block ${view.head.header.number} of chain ${view.config.chainId}` };
  }
}
