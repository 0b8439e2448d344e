// Holds a fleet in the cloud against the invariants of docs/design/fleet.md, by its machines, its chain and released keys.
import { expect } from 'vitest';
import { keccak } from '../../../src/kms/policy/chain/abi.ts';
import { DELAY_SECONDS } from '../machine/cloud/chain.ts';
import type { Operator } from './operator.ts';
import type { Thief } from './thief.ts';

export class Invariants {
  /** Each has the identity of a revoked version. */
  readonly revoked: Thief[] = [];
  /** The thief of a root, with the key that it has got under that root. */
  stolen: { readonly thief: Thief; readonly key: unknown } | null = null;
  readonly #operator: Operator;
  /** The measurements and devices that the project's KMSs have had. */
  readonly #genuine = new Set<string>();

  constructor(operator: Operator) {
    this.#operator = operator;
  }

  async check(): Promise<void> {
    const { cloud, run } = this.#operator;
    const kmss = cloud.google.instances.all().filter(({ name, bootError }) => name.startsWith('kms-') && !bootError);
    for (const { name, placement } of kmss) {
      if (placement.tags.includes('dstack-kms-open')) await this.#expectBackupOfRootOn(name);
      for (const thief of this.revoked) expect(await thief.askAsWorkload(name), '4').not.toHaveProperty('k256_key');
      const answer = await this.stolen?.thief.askAsWorkload(name);
      if (answer?.['k256_key'] !== undefined) expect(answer['k256_key'], '3: a new key').toBe(this.stolen?.key);
    }
    const listed = [...(await this.#everListed('kms-aggregated-mr')), ...(await this.#everListed('kms-device'))];
    if (listed.some((value) => !this.#genuine.has(value))) for (const { name } of kmss) await this.#identify(name);
    for (const value of listed) expect(this.#genuine, '2: an unknown KMS or device').toContain(value);
    if ((await this.#everListed('compose-hash')).length === 0) return;
    const delay = await run("cast call $TIMELOCK 'getMinDelay()(uint256)' --rpc-url $RPC");
    expect(Number.parseInt(delay), '5: a version without the delay').toBe(DELAY_SECONDS);
  }

  /** A KMS that the policy has removed shows no root. */
  async #expectBackupOfRootOn(name: string): Promise<void> {
    const { run } = this.#operator;
    const root = await run(
      `curl -sk --max-time 20 'https://${name}.example.com:12001/prpc/GetMeta?json' | jq -r '.k256_pubkey // ""' || true`,
    );
    if (root !== '') expect(await run(`grep -lF ${root} backups/*/backup.json || true`), `1: ${name}`).not.toBe('');
  }

  async #identify(name: string): Promise<void> {
    const printed = await this.#operator
      .run(`curl -s --max-time 20 'http://${name}.example.com:8090/prpc/Info?json' >~/info.json
      dstack verify ~/info.json --online --json 2>/dev/null | jq -r '.claims.appInfo | .mrAggregated, .deviceId' || true`);
    for (const value of printed.split('\n')) this.#genuine.add(value);
  }

  async #everListed(list: string): Promise<string[]> {
    const topics = [keccak('EpochPolicyChanged(bytes32,bytes32,uint256,bool)'), keccak(list)];
    const { node } = this.#operator.cloud.chain;
    const events = await node.rpc<{ topics: string[] }[]>('eth_getLogs', { fromBlock: '0x0', topics });
    return events.map((event) => String(event.topics[2]).slice(2));
  }
}
