// A practice fleet under a contract that is offered to a timelock without a delay, and the signers of its Safe.
import { execFile } from 'node:child_process';
import { cpSync, globSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect } from 'vitest';
import { CANCEL, idOf } from '../../../src/cli/chain/timelock.ts';
import { readChanges } from '../../../src/cli/fleet/folder/changes.ts';
import { proposalOf } from '../../../src/cli/fleet/policy/chain-fates.ts';
import { type AbiValue, contractFunction, type Hex } from '../../../src/kms/policy/chain/abi.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentPpid } from '../../../src/simulator/tdx/tdx-pki.ts';
import { DSTACK } from '../bin/command.ts';
import { Governance } from '../chain/governance.ts';
import { startTestChain } from '../chain/test-chain.ts';
import { Operator } from './operator.ts';
import { startPractice } from './practice.ts';
import { Workloads } from './workloads.ts';

/** A KMS refuses a chain whose newest block is far from its own time, so the tests pass only short delays. */
export const DELAY_SECONDS = 5;

/** Call it at the top of a test file. The fleet file has the replicas a and b, and the application web. */
export async function startFleetOnChain() {
  const [practice, node] = await Promise.all([startPractice(), startTestChain()]);
  afterAll(() => Promise.all([practice.close(), node.stop()]));
  const { directory } = practice;
  const operator = new Operator(practice);
  const workloads = new Workloads(operator);
  const governance = await Governance.deploy(node.chain.url, 0);
  await node.chain.send(node.kms, 'transferOwnership(address)', governance.timelock);
  const chain = Object.entries(node.settings).map(([key, value]) => `auth_api.chain.${key} = ${JSON.stringify(value)}`);
  const timelock = `timelock = { address = "${governance.timelock}", delay = "${DELAY_SECONDS}s" }`;
  operator.edit(/^policy = .*/m, `roots_url = "https://example.com/roots"\n${timelock}`);
  operator.edit(
    /^auth_api.*/m,
    ['auth_api.insecure_allow_few_providers = true', 'auth_api.type = "chain"', ...chain].join('\n'),
  );
  operator.edit(/^\[machine\]/m, `[machine]\ndevice = "${hex(sha256(developmentPpid(practice.workspace.seed)))}"`);
  practice.addReplicas('a', 'b');
  workloads.add('web');

  const files = (): string[] => globSync('changes/*', { cwd: directory }).toSorted();
  /** Anvil confirms at once, but a KMS uses a head block for one second (docs/spec/chain.md section 2.1). */
  async function importFile(number: number): Promise<void> {
    await governance.importFile(join(directory, 'changes', `${number}.json`));
    await sleep(1_100);
  }
  /** A KMS sees new blocks only as its allowance of requests permits, so the operator repeats the command. */
  async function finish(command: string): Promise<string> {
    let result = await operator.start(command);
    for (let repeats = 0; repeats < 8 && /not in force yet|is not ready/.test(result.text); repeats++) {
      if (result.status === 0) break;
      await sleep(2_000);
      result = await operator.start(command);
    }
    expect(result.status, result.text).toBe(0);
    return workloads.numbered(result.text);
  }
  return {
    finish,
    practice,
    node,
    governance,
    operator,
    workloads,
    files,
    importFile,

    /** Runs `dstack chain check --explain` as a signer does. @param prepare changes the signer's copy of the folder */
    async explain(file: string, prepare: (copy: string) => void = () => {}) {
      const cwd = mkdtempSync(join(tmpdir(), 'signer-'));
      cpSync(directory, cwd, { recursive: true, filter: (path) => !['secrets', 'disks'].includes(basename(path)) });
      prepare(cwd);
      const { promise, resolve } = Promise.withResolvers<{ status: number; text: string }>();
      execFile(process.execPath, [DSTACK, 'chain', 'check', '--explain', file], { cwd }, (error, out, err) =>
        resolve({ status: Number(error?.code ?? 0), text: workloads.numbered(out + err) }),
      );
      return promise.finally(() => rmSync(cwd, { recursive: true }));
    },

    /** Takes the fleet to two replicas and the contract of web, in changes 1 and 2. */
    async setUp(): Promise<void> {
      for (const [index, name] of ['a', 'b'].entries()) {
        await operator.run('apply', 4);
        await importFile(index + 1);
        await practice.deploy(name);
      }
      await finish('apply');
    },

    /** Sends the scheduling of a change whose file is written, waits for the delay, and sends its execution. */
    async passTimelock(command: string, number: number): Promise<void> {
      await importFile(number);
      await governance.passDelay();
      expect(await operator.run(command, 4)).toContain(`changes/${number}.json into the Safe`);
      await importFile(number);
    },

    async cancel(number: number): Promise<void> {
      const ids = readChanges(practice).flatMap((one) => (one.number === number ? [idOf(proposalOf(one))] : []));
      await governance.send(ids.map((id) => ({ to: governance.timelock, data: contractFunction(CANCEL)(id).data })));
    },

    async read<T>(to: Hex, signature: string, returns: string, ...args: AbiValue[]): Promise<T> {
      const call = contractFunction<AbiValue[], T>(signature, returns)(...args);
      return call.decode(await node.chain.rpc('eth_call', { to, data: call.data }, 'latest'));
    },
  };
}
