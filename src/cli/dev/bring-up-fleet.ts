import { copyFileSync, existsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { printable } from '../../lib/encoding/printable.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { systemRoot } from './bootstrap.ts';
import {
  agentUp,
  builtInPin,
  describeSystem,
  generatedPolicy,
  type RunningSystem,
  type System,
  warnOfLeakedPin,
  writePolicy,
} from './bring-up.ts';
import { type DstackProcess, startDstack } from './child.ts';
import { kmsCaOf } from './clients.ts';
import { writeExpectFile } from './expectations.ts';
import { replaceFile } from '../shared/development/folder.ts';
import { readSettings } from './generated-files.ts';
import { updateDatabase } from './practice-database.ts';
import { PracticeFleet } from './practice-fleet.ts';
import { type Application, type Workspace, writeApplication, writeSystemConfig } from './workspace.ts';

const LOOK_MS = 250;

interface FleetOptions {
  readonly replicas: number;
  /** Of the first replica; 0 for free ports. */
  readonly kmsPort: number;
  readonly withAgent: boolean;
}

/**
 * As `bringUp`, for `--replicas`. A later start only boots the machines, and reports what does not work: its user may be
 * in the middle of a procedure.
 */
export async function bringUpFleet(
  workspace: Workspace,
  say: (line: string) => void,
  log: number,
  { replicas, kmsPort, withAgent }: FleetOptions,
): Promise<RunningSystem> {
  const { directory, paths } = workspace;
  const isFirstStart = !existsSync(paths.system);
  // The operator's shell may have the admin token, and a strict KMS that inherited it would not start.
  delete process.env['DSTACK_KMS_ADMIN_TOKEN'];
  const fleet = new PracticeFleet(workspace, say);
  const allow = async (own: Application | null): Promise<void> => {
    await updateDatabase(workspace, generatedPolicy(workspace, null, own));
    await writePolicy(workspace, null, own);
  };
  if (!existsSync(paths.policy)) await allow(null);
  await fleet.writeFile(replicas, kmsPort);
  say('starting the policy service …');
  const service = await fleet.startPolicyService(log);
  await fleet.forwardIssuer();
  await fleet.followMachines();
  if (isFirstStart) await fleet.setUp();
  fleet.copyRoots();
  copyFileSync(systemRoot(workspace).certificate, kmsCaOf(workspace));
  const pin = builtInPin(workspace);
  const app = writeApplication(workspace, pin);
  const register = (): Promise<void> => allow(app);
  await register();
  writeExpectFile(workspace, [app], [pin]);

  let urls = fleet.urls();
  const system = await describeSystem(workspace, app, urls[0]).catch((error: unknown) => {
    if (isFirstStart) throw error;
    const earlier = readSettings(paths.system) as unknown as System;
    return {
      ...earlier,
      ...app,
      kmsUrl: urls[0] ?? earlier.kmsUrl,
      agentSocket: paths.agentSocket,
      tappdSocket: paths.tappdSocket,
      agentUrl: `https://127.0.0.1:${workspace.agentPort}`,
    };
  });
  const writeSystem = (value: object): void =>
    replaceFile(paths.system, JSON.stringify({ ...value, kmsUrls: urls }, null, 2), 0o644);
  writeSystem(system);
  let agent: DstackProcess | undefined;
  const giveAddresses = async (): Promise<void> => {
    writeSystemConfig(workspace, urls);
    if (!withAgent) return;
    say(agent === undefined ? 'starting the guest agent …' : 'restarting the guest agent with the new addresses …');
    warnOfLeakedPin(workspace, say);
    await agent?.stop();
    agent = startDstack('guest agent', ['agent', '--config', paths.agentConfig], log, directory, true);
    await agentUp(workspace, agent);
    agent.failed.catch((error: unknown) => say(messageChain(error)));
  };
  await giveAddresses().catch((error: unknown) => {
    if (isFirstStart) throw error;
    say(`the guest agent has no keys: ${messageChain(error)}`);
  });

  const watches = [
    repeat(say, () => fleet.followMachines()),
    repeat(say, () => fleet.followPolicy(log)),
    repeat(say, () => fleet.numberEditByHand()),
    repeat(say, async () => {
      fleet.copyRoots();
      const now = fleet.urls();
      if (now.length === 0 || now.join() === urls.join()) return;
      // As a running guest does, the agent keeps its keys until the new machines can give it some.
      if (!(await fleet.isServing())) return;
      urls = now;
      writeSystem({ ...readSettings(paths.system), kmsUrl: urls[0] });
      await giveAddresses().catch((cause: unknown) => {
        throw new Error('the guest agent has no keys from those addresses yet', { cause });
      });
      if (withAgent) say('the guest agent has its keys');
    }),
  ];
  const stop = async (): Promise<void> => {
    for (const watch of watches) watch.abort();
    await Promise.all([agent?.stop(), fleet.stop()]);
  };
  return { system, processes: [service], register, stop };
}

/** Says a lasting failure once, such as a fault in fleet.toml. */
function repeat(say: (line: string) => void, step: () => Promise<void>): AbortController {
  const control = new AbortController();
  void (async () => {
    for (let said = ''; !control.signal.aborted; await delay(LOOK_MS)) {
      const failure = await step().then(() => '', messageChain);
      if (failure !== '' && failure !== said) for (const line of failure.split('\n')) say(printable(line));
      said = failure;
    }
  })();
  return control;
}
