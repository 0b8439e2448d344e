// The commands that an application's developer and its users run, each from its start to its end.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { recordingJson } from '../../src/attestation/recording.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../src/simulator/roots.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { print } from '../rpc/comparisons.ts';
import { inRounds } from '../rpc/rounds.ts';
import type { Bench } from './bench.ts';
import { printGrowth } from './beside-peer.ts';
import { costOfNode } from './command.ts';
import { Hardware, KMS_ROOT, type Machine, withEvents } from './hardware.ts';

const NODE = 'node -e 0';
const MAX_TIMES_NODE: Readonly<Record<string, number>> = { 'dstack verify': 8 };

export async function bench(inputs: Bench): Promise<void> {
  const { directory, installed, draws, servers, schedule } = inputs;
  const hardware = await Hardware.start(draws.bytes(32));
  const env = { DSTACK_SIMULATOR_ENDPOINT: (await servers.agent(installed)).socket };
  const dstack = (args: readonly string[]) => async (): Promise<number> =>
    (await costOfNode([join(installed, 'bin/dstack.mjs'), ...args], directory, { env })).cpuMs;
  const verify = async (events: number) =>
    dstack(
      await verifyArguments(directory, hardware, await withEvents(hardware.machine('tdx', 'running'), events, draws)),
    );
  const sides = {
    [NODE]: async () => (await costOfNode(['-e', '0'], directory)).cpuMs,
    'dstack --help': dstack(['--help']),
    'dstack key get': dstack(['key', 'get', draws.name()]),
    'dstack run': dstack(['run', '--key', `KEY=${draws.name()}`, '--', 'true']),
    'dstack verify': await verify(0),
    'dstack verify, 40 events': await verify(40),
    'dstack verify, 400 events': await verify(400),
  };
  const rounds = await inRounds<string>(sides, { ...schedule, warmUp: 1 });
  for (const name of Object.keys(sides).slice(1)) {
    const detail = `${rounds.median(name).toFixed(0)} : ${rounds.median(NODE).toFixed(0)} ms`;
    print({ name: `${name} : ${NODE}`, value: rounds.ratio(name, NODE), atMost: MAX_TIMES_NODE[name] ?? null, detail });
  }
  printGrowth(rounds, 'dstack verify, 400 events', 'dstack verify, 40 events');
}

/** Writes the evidence, its collateral and its root, for a verdict with the application and the OS image. */
async function verifyArguments(directory: string, hardware: Hardware, machine: Machine): Promise<string[]> {
  const folder = mkdtempSync(join(directory, 'evidence-'));
  const written = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(folder, name), content);
    return join(folder, name);
  };
  const reportData = randomBytes(64);
  const { composeHash, osImageHash } = machine;
  const expected = { version: 1, composeHashes: [composeHash], osImages: [osImageHash], kmsRoots: [KMS_ROOT] };
  const answers = vendorAnswers(hardware.seed, { now: Date.now() / 1000 });
  return [
    ['verify', written('evidence.bin', encodeAttestation(await machine.attest(reportData)))],
    ['--collateral', written('collateral.json', recordingJson(answers))],
    ['--root', written('root.pem', String(hardware.roots()[DEVELOPMENT_ROOT_FILES.tdx]))],
    ['--report-data', reportData.toString('hex')],
    ['--expect', written('expect.json', JSON.stringify(expected))],
    ['--accept', 'simulated'],
  ].flat();
}
