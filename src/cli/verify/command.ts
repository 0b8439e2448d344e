import { existsSync } from 'node:fs';
import { ANY_TCB } from '../../attestation/appraisal/policy.js';
import { assignRoots, readRoot, replacementWarnings } from '../../attestation/roots/given-roots.js';
import { parseExpectFile } from '../../attestation/verdict/expect-file.js';
import { judgeInDetail } from '../../attestation/verdict/detailed-verdict.js';
import type { Expected, JudgeOptions } from '../../attestation/verdict/options.js';
import { MAX_AGENT_RESPONSE_BYTES, MAX_COMPOSE_BYTES } from '../../lib/encoding/compose-limits.js';
import { printable, printableJson } from '../../lib/encoding/printable.js';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { type CommandIo, readInput } from '../command-io.js';
import { developmentSystem } from '../dev/system-file.js';
import { askSocket, isSocket } from './ask-socket.js';
import { askUrl, isUrl, type ServerEvidence } from './ask-url.js';
import { composeHint } from './compose-hint.js';
import { connectionRow } from './connection.js';
import { expectedGpus, gpuCount, gpuTolerance, type WantedGpus } from './gpus.js';
import { isUndecided } from './headline.js';
import { judgeFile, type Judgement } from './judge-file.js';
import { type ExpectedOptions, expectedOf, hexOption, type ImageOptions, imagesOf, timeOption } from './options.js';
import { verdictJson, verdictText } from './print.js';
import { osImageOf } from './os-image.js';
import { withPublished } from './published.js';
import { rowsOf } from './rows.js';
import { type SnpCommandOptions, snpOptionsOf } from './sev-snp.js';
import { type SourceOptions, sourcesOf } from './sources.js';

/** Options of `dstack verify`; null for one that was not given. */
export interface VerifyCommandOptions extends ExpectedOptions, ImageOptions, SnpCommandOptions, SourceOptions {
  /** File with evidence in any form, `-` for standard input, the URL of an application, or the socket of an agent. */
  readonly file: string;
  /** Path of an expect file. */
  readonly expect?: string;
  /** Takes roots, collateral and image measurements from `dstack dev`. */
  readonly dev?: boolean;
  /** Number of GPUs that the machine must have. */
  readonly gpus?: string | null;
  /** The challenge that saved evidence answers, hex. */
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
    const compose =
      typeof options.compose === 'string' ? await readInput(options.compose, io, MAX_COMPOSE_BYTES) : null;
    const { expect: path, dev = false } = options;
    const published = path === undefined ? {} : parseExpectFile(await readInput(path, io), path);
    const simulated = dev ? { ...developmentSystem().verification, online: null } : {};
    const given = await readOptions({ ...options, ...simulated }, compose, io);
    const { expected, count } = withPublished(published, given.expected ?? {}, gpuCount(options.gpus ?? null));
    const demands = { ...given, expected: { ...expected, ...(count === null ? challengeOf(options) : {}) } };
    const judgement = await judge(options.file, demands, wantedGpus(count, options), io);
    const { verdict, hint = composeHint(verdict, compose) } = judgement;
    for (const line of options.json ? [verdictJson(judgement, hint)] : verdictText(judgement, hint)) io.out(line);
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

async function readOptions(
  options: VerifyCommandOptions,
  compose: Uint8Array | null,
  io: CommandIo,
): Promise<JudgeOptions> {
  const roots = [];
  for (const path of options.roots) roots.push({ path, file: await readInput(path, io) });
  const explicit = assignRoots(roots.map(({ file, path }) => readRoot(file, path)));
  for (const warning of replacementWarnings(explicit)) io.err(warning);
  const osImage = await osImageOf(options.osImage ?? null, options.imageUrl ?? null);
  const at = options.at === null ? new Date(io.now() * 1000) : timeOption(options.at);
  return {
    at,
    sources: await sourcesOf(options, { explicit, at }, io),
    roots: roots.map(({ file }) => file),
    ...(await snpOptionsOf(options, io)),
    // The command shows the state of the platform and leaves it to the reader.
    tcb: ANY_TCB,
    images: await imagesOf(options, osImage.files, io),
    expected: expectedOf({ ...options, osImage: osImage.hash }, compose),
  };
}

/** With GPUs, the challenge is part of the demands on them. */
function challengeOf({ challenge = null, reportData }: VerifyCommandOptions): Pick<Expected, 'challenge'> {
  if (challenge === null) return {};
  if (reportData !== null) throw new CommandError('USAGE', 'give --challenge or --report-data, not both');
  return { challenge: hexOption('--challenge', challenge, 1, 64) };
}

function wantedGpus(count: number | null, { challenge = null, gpuTolerate = [] }: VerifyCommandOptions): WantedGpus {
  if (count === null && gpuTolerate.length > 0) throw new CommandError('USAGE', '--gpu-tolerate needs --gpus');
  return {
    count,
    challenge: challenge === null || count === null ? null : hexOption('--challenge', challenge, 32),
    tolerance: gpuTolerance(gpuTolerate),
    allowUnbound: gpuTolerate.includes('unbound'),
  };
}

async function judge(file: string, options: JudgeOptions, gpus: WantedGpus, io: CommandIo): Promise<Judgement> {
  const withGpus = gpus.count !== null;
  if (isUrl(file)) return judgeServer(() => askUrl(file, withGpus), options, gpus);
  if (await isSocket(file)) return judgeServer(() => askSocket(file, withGpus), options, gpus);
  const evidence = await readInput(file, io, MAX_AGENT_RESPONSE_BYTES).catch((error: unknown) => {
    if (!ADDRESS.test(file) || FILE_EXTENSION.test(file) || existsSync(file)) throw error;
    throw new VerifyInputError('INPUT_UNREADABLE', `there is no file ${file}; for a server, write https://${file}`);
  });
  return judgeFile(evidence, options, gpus);
}

/** A host with a dot or a port, and perhaps a path. */
const ADDRESS = /^(localhost|\[[\da-f:]+\]|[\w-]+(\.[\w-]+)+|[\w-]+(?=:))(:\d+)?(\/|$)/i;
const FILE_EXTENSION = /\.(json|bin|hex|pem|der|crt|txt|dat|b64|quote|report|sock)$/i;

async function judgeServer(
  ask: () => Promise<ServerEvidence>,
  options: JudgeOptions,
  { count, challenge: given, tolerance }: WantedGpus,
): Promise<Judgement> {
  const { expected = {}, ...others } = options;
  if ((expected.reportData ?? expected.challenge) !== undefined || given !== null)
    throw new CommandError(
      'USAGE',
      'a machine is asked over a challenge of its own, not over --report-data or --challenge',
    );
  const { evidence, challenge, fresh, certificate, notFound, isLocal } = await ask();
  const demands =
    count === null
      ? { expected: { ...expected, ...fresh } }
      : { expected, gpus: { ...expectedGpus(evidence, count, challenge), ...tolerance } };
  const judged = await judgeInDetail(evidence, { ...others, ...demands }).catch((cause: unknown) => {
    if (notFound === undefined || !(cause instanceof VerifyInputError)) throw cause;
    throw new VerifyInputError(cause.code, `${notFound} answers 404, so the server's certificate was tried`, { cause });
  });
  const { verdict } = judged;
  const fallback = `${notFound} answers 404: this is the evidence in the server's certificate, made earlier`;
  const rows = rowsOf(verdict, fresh === null ? 'report data' : 'challenge').map((row) =>
    row.name === 'challenge' && notFound !== undefined ? { ...row, detail: fallback } : row,
  );
  if (!verdict.accepted || isLocal) return { ...judged, rows };
  const connection = await connectionRow(verdict, certificate, others);
  const at = rows.findIndex(({ name }) => name === 'application');
  return { ...judged, rows: [...rows.slice(0, at), connection, ...rows.slice(at)] };
}
