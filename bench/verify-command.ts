// `npm run bench -- --verify-command`: the CPU time of one `dstack verify`, from its start to its end.
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { recordingJson } from '../src/attestation/recording.js';
import { encodeAttestation } from '../src/attestation/wire/decode.js';
import { certificatePem } from '../src/lib/x509/pem.js';
import { vendorAnswers } from '../src/simulator/vendor-answers.js';
import { installedPackage } from './installed-package.js';
import { median } from './median.js';
import { print } from './rpc/comparisons.js';
import { CHECKOUT } from './rpc/servers.js';
import { EXPECTED, machine, seed } from './verify-requests.js';

const MAX_TIMES_NODE = 8;
const ROUNDS_A_SECOND = 4;
/** The start of Node alone is short, and so it is the noisier side of the ratio. */
const EMPTY_RUNS = 3;

/**
 * Prints the figures. A missed bound sets the exit code.
 * @param against a built checkout, whose figure is printed too
 * @throws Error when the evidence is not accepted
 */
export async function benchVerifyCommand(directory: string, against: string | null, seconds: number): Promise<void> {
  const args = await verifyArguments(directory);
  for (const [index, checkout] of [CHECKOUT, ...(against === null ? [] : [against])].entries()) {
    const dstack = join(await installedPackage(checkout, directory), 'bin/dstack.mjs');
    const rounds = Array.from({ length: Math.ceil(seconds * ROUNDS_A_SECOND) }, () => ({
      node: median(Array.from({ length: EMPTY_RUNS }, () => cpuOfNode(['-e', '0'], directory))),
      verify: cpuOfNode([dstack, ...args], directory),
    }));
    const ms = (of: 'node' | 'verify'): string => median(rounds.map((round) => round[of])).toFixed(0);
    print({
      name: index === 0 ? 'CPU of dstack verify : node -e 0' : `the same of ${checkout}`,
      value: median(rounds.map(({ node, verify }) => verify / node)),
      atMost: index === 0 ? MAX_TIMES_NODE : null,
      detail: `${ms('verify')} : ${ms('node')} ms; the first run took ${rounds[0]?.verify.toFixed(0)} ms`,
    });
  }
}

/** Writes generated TDX evidence, its collateral and its root, for a verdict with the application and the OS image. */
async function verifyArguments(directory: string): Promise<string[]> {
  const written = (name: string, content: string | Uint8Array): string => {
    writeFileSync(join(directory, name), content);
    return name;
  };
  const reportData = randomBytes(64);
  const { composeHash, osImageHash, kmsRoots } = EXPECTED;
  const expected = {
    version: 1,
    composeHashes: [composeHash],
    osImages: [osImageHash],
    kmsRoots: kmsRoots.anyOf,
    strict: true,
  };
  return [
    ['verify', written('evidence.bin', encodeAttestation(await machine.attest(reportData)))],
    ['--collateral', written('collateral.json', recordingJson(vendorAnswers(seed, { now: Date.now() / 1000 })))],
    ['--root', written('root.pem', certificatePem(machine.root))],
    ['--report-data', reportData.toString('hex')],
    ['--expect', written('expect.json', JSON.stringify(expected))],
    ['--accept', 'simulated'],
  ].flat();
}

/**
 * Milliseconds of all threads and children. Node cannot ask for those of a child, and the `times` of bash can. The
 * environment is bare, because a variable such as NODE_EXTRA_CA_CERTS makes every start of Node dearer.
 */
function cpuOfNode(args: readonly string[], directory: string): number {
  const env = { PATH: process.env['PATH'], HOME: directory, TMPDIR: directory };
  const { status, stdout, stderr, error } = spawnSync(
    'bash',
    ['--norc', '-c', '"$@" && times', 'bash', process.execPath, ...args],
    {
      cwd: directory,
      env,
      encoding: 'utf8',
    },
  );
  if (status !== 0) throw new Error(`node ${args.join(' ')} failed\n${error?.message ?? stdout + stderr}`);
  const [, user, system] = /0m([\d.]+)s 0m([\d.]+)s\n$/.exec(stdout) ?? [];
  return 1000 * (Number(user) + Number(system));
}
