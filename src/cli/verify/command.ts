import { ANY_TCB } from '../../attestation/appraisal/policy.js';
import { assignRoots, readRoot, replacementWarnings } from '../../attestation/roots/given-roots.js';
import { judgeEvidence } from '../../attestation/verdict/judge-evidence.js';
import type { JudgeOptions } from '../../attestation/verdict/options.js';
import type { EvidenceVerdict } from '../../attestation/verdict/verdict.js';
import { printable, printableJson } from '../../encoding/printable.js';
import { messageChain } from '../../errors/base.js';
import { CommandError } from '../../errors/command-error.js';
import { VerifyInputError } from '../../errors/verify-input-error.js';
import { type CommandIo, readInput } from '../command-io.js';
import { askSocket, isSocket } from './ask-socket.js';
import { askUrl, isUrl, type ServerEvidence } from './ask-url.js';
import { connectionRow } from './connection.js';
import { challengeOption, expectedGpus, gpuCount, type GpuTolerance, gpuTolerance } from './gpus.js';
import { isUndecided } from './headline.js';
import { type ExpectedOptions, expectedOf, type ImageOptions, imagesOf, timeOption } from './options.js';
import { verdictJson, verdictText } from './print.js';
import { osImageOf } from './os-image.js';
import { type Row, rowsOf } from './rows.js';
import { type SourceOptions, sourcesOf } from './sources.js';

/** Options of `dstack verify`; null for one that was not given. */
export interface VerifyCommandOptions extends ExpectedOptions, ImageOptions, SourceOptions {
  /** File with evidence in any form, `-` for standard input, the URL of an application, or the socket of an agent. */
  readonly file: string;
  /** Number of GPUs that the machine must have. */
  readonly gpus?: string | null;
  /** The challenge that a file with evidence of GPUs answers, hex. */
  readonly challenge?: string | null;
  /** Deviations of GPUs that are accepted. */
  readonly gpuTolerate?: readonly string[];
  /** Time of the judgement; the present when null. */
  readonly at: string | null;
  /** Files of trust anchors, PEM or DER, that replace the vendors'. */
  readonly roots: readonly string[];
  readonly json: boolean;
}

/** 0 accepted, 1 refused, 2 input unreadable or command misused, 3 no verdict: a service does not answer. */
export type VerifyExitCode = 0 | 1 | 2 | 3;

/** Judges evidence and prints the verdict, as text or as one JSON object. */
export async function runVerify(options: VerifyCommandOptions, io: CommandIo): Promise<VerifyExitCode> {
  try {
    const judgeOptions = await readOptions(options, io);
    const gpus = wantedGpus(options);
    const { verdict, rows } = await judge(options.file, judgeOptions, gpus, io);
    for (const line of options.json ? [verdictJson(verdict)] : verdictText(verdict, rows)) io.out(line);
    if (verdict.accepted) return 0;
    return isUndecided(verdict) ? 3 : 1;
  } catch (error) {
    if (!(error instanceof VerifyInputError || error instanceof CommandError)) throw error;
    const reason = messageChain(error);
    io.err(printable(`dstack: ${reason}`));
    if (options.json) io.out(printableJson({ accepted: false, code: error.code, reason, checks: [], claims: {} }));
    return error.code === 'UNAVAILABLE' ? 3 : 2;
  }
}

async function readOptions(options: VerifyCommandOptions, io: CommandIo): Promise<JudgeOptions> {
  const roots = [];
  for (const path of options.roots) roots.push(readRoot(await readInput(path, io), path));
  const explicit = assignRoots(roots);
  for (const warning of replacementWarnings(explicit)) io.err(warning);
  const osImage = await osImageOf(options.osImage ?? null, options.imageUrl ?? null);
  const at = options.at === null ? new Date(io.now() * 1000) : timeOption(options.at);
  return {
    at,
    sources: await sourcesOf(options, { explicit, at }, io),
    roots: roots.map(({ raw }) => raw),
    // The command shows the state of the platform and leaves it to the reader.
    tcb: ANY_TCB,
    images: await imagesOf(options, osImage.files, io),
    expected: await expectedOf({ ...options, osImage: osImage.hash }, io),
  };
}

interface Judgement {
  readonly verdict: EvidenceVerdict;
  readonly rows: readonly Row[];
}

/** Options about GPUs. */
interface WantedGpus {
  readonly count: number | null;
  readonly challenge: Uint8Array | null;
  readonly tolerance: GpuTolerance;
}

function wantedGpus({ gpus = null, challenge = null, gpuTolerate = [] }: VerifyCommandOptions): WantedGpus {
  if (gpus === null && (challenge !== null || gpuTolerate.length > 0))
    throw new CommandError('USAGE', '--challenge and --gpu-tolerate need --gpus');
  return { count: gpuCount(gpus), challenge: challengeOption(challenge), tolerance: gpuTolerance(gpuTolerate) };
}

async function judge(file: string, options: JudgeOptions, gpus: WantedGpus, io: CommandIo): Promise<Judgement> {
  const withGpus = gpus.count !== null;
  if (isUrl(file)) return judgeServer(() => askUrl(file, withGpus), options, gpus);
  if (await isSocket(file)) return judgeServer(() => askSocket(file, withGpus), options, gpus);
  const evidence = await readInput(file, io);
  if (gpus.count === null) {
    const verdict = await judgeEvidence(evidence, options);
    return { verdict, rows: rowsOf(verdict, 'report data') };
  }
  const expected = { ...expectedGpus(evidence, gpus.count, gpus.challenge), ...gpus.tolerance };
  const verdict = await judgeEvidence(evidence, { ...options, gpus: expected });
  return { verdict, rows: rowsOf(verdict, gpus.challenge === null ? 'nothing' : 'challenge') };
}

async function judgeServer(
  ask: () => Promise<ServerEvidence>,
  options: JudgeOptions,
  { count, challenge: given, tolerance }: WantedGpus,
): Promise<Judgement> {
  const { expected = {}, ...others } = options;
  if (expected.reportData !== undefined || given !== null)
    throw new CommandError(
      'USAGE',
      'a machine is asked over a challenge of its own, not over --report-data or --challenge',
    );
  const { evidence, challenge, reportData, certificate, isLocal } = await ask();
  const demands =
    count === null
      ? { expected: reportData === null ? expected : { ...expected, reportData } }
      : { expected, gpus: { ...expectedGpus(evidence, count, challenge), ...tolerance } };
  const verdict = await judgeEvidence(evidence, { ...others, ...demands });
  const rows = rowsOf(verdict, reportData === null ? 'report data' : 'challenge');
  if (!verdict.accepted || isLocal) return { verdict, rows };
  const connection = await connectionRow(verdict, certificate, others);
  const at = rows.findIndex(({ name }) => name === 'application');
  return { verdict, rows: [...rows.slice(0, at), connection, ...rows.slice(at)] };
}
