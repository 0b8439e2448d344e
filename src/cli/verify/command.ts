import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { explainFailure } from '../../../sdk/typescript/src/agent-address.ts';
import { MAX_INPUT_BYTES } from '../../attestation/forms/read-evidence.ts';
import { assignRoots, readRoot, replacementWarnings } from '../../attestation/roots/given-roots.ts';
import { readAccepted } from '../../attestation/verdict/accepted-names.ts';
import { newChallenge } from '../../attestation/verdict/challenge.ts';
import { type ExpectFile, parseExpectFile } from '../../attestation/verdict/expect-file.ts';
import { type DetailedVerdict, judgeAnswer } from '../../attestation/verdict/judge-answer.ts';
import { ANSWER_MS, type Get, isUrl, judgeUrl, NO_GPUS, refusalOf } from '../../attestation/verdict/judge-url.ts';
import type { Expected } from '../../attestation/verdict/options.ts';
import type { AnswerOptions } from '../../attestation/verdict/request.ts';
import { KeptConnection } from '../../http/client/kept-connection.ts';
import { isUndecided } from '../../attestation/verdict/summary.ts';
import type { AgentRequestOf } from '../../client/messages.ts';
import { MAX_EXPECT_BYTES, MAX_ROOT_BYTES } from '../../lib/encoding/file-sizes.ts';
import { MAX_COMPOSE_BYTES } from '../../lib/encoding/compose-limits.ts';
import { printable, printableJson } from '../../lib/encoding/printable.ts';
import { readTime } from '../../lib/encoding/time.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { callUrl, type UrlAnswer } from '../call-url.ts';
import type { ChainPlace } from '../chain/config-of-options.ts';
import { type CommandIo, readInput, readOption } from '../command-io.ts';
import { withProgress } from '../progress.ts';
import { developmentSystem } from '../shared/development/system-file.ts';
import { hasFiles } from '../../verifier/images/has-files.ts';
import { OPTION_NAMES } from './advice.ts';
import { composeHint } from './compose-hint.ts';
import type { ContractReport } from './contract/report.ts';
import { gpuCount } from './gpus.ts';
import { type ExpectedOptions, expectedOf, hexOption } from './options.ts';
import { verdictJson, verdictText } from './print.ts';
import { type ImageOptions, imagesOf, osImageOf } from '../shared/evidence/os-image.ts';
import { withPublished } from '../../attestation/verdict/published.ts';
import { checkEvidenceFile } from '../collateral/evidence-file.ts';
import { type SnpCommandOptions, snpOptionsOf } from './sev-snp.ts';
import { type SourceOptions, sourcesOf } from '../collateral/sources.ts';

/** Options of `dstack verify`; null for one that was not given. */
export interface VerifyCommandOptions
  extends ExpectedOptions, ImageOptions, SnpCommandOptions, SourceOptions, ChainPlace {
  /** File with evidence in any form, `-` for standard input, the URL of an application, or the socket of an agent. */
  readonly file: string;
  /** Path of an expect file. */
  readonly expect?: string;
  /** Takes roots, collateral and image measurements from `dstack dev`. */
  readonly dev?: boolean;
  /** Names for the verdict to accept; each may be a list with commas. */
  readonly accept?: readonly string[];
  /** Refuses also plain HTTP on loopback, and where `forwarded` is accepted. */
  readonly connection?: boolean;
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
    const published = path === undefined ? {} : parseExpectFile(await readInput(path, io, MAX_EXPECT_BYTES), path);
    const simulated = dev ? { ...developmentSystem().verification, online: null } : {};
    const given = await withProgress('Reading the OS image and the collateral', () =>
      readOptions({ ...options, ...simulated }, compose, io),
    );
    const demanded = { ...given, ...demandsOf(options, published, given.expected ?? {}) };
    const { judgement, contract } = await withProgress('Verifying the evidence', () =>
      judgeWithContract(options, demanded, io),
    );
    const { verdict } = judgement;
    const hint = composeHint(verdict, compose);
    const hasMinimum = options.sevSnpTcbRequirements !== undefined;
    const asked = { isOnline: (options.online ?? null) !== null, hasMinimum, source: options.file };
    for (const line of options.json
      ? [verdictJson(judgement, hint, contract)]
      : verdictText(judgement, hint, asked, contract))
      io.out(line);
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

const DEV_WARNING = 'WARNING: --dev trusts simulated hardware, whose evidence anybody can make';

async function readOptions(
  options: VerifyCommandOptions,
  compose: Uint8Array | null,
  io: CommandIo,
): Promise<AnswerOptions> {
  const roots = [];
  for (const path of options.roots) roots.push({ path, file: await readInput(path, io, MAX_ROOT_BYTES) });
  const explicit = assignRoots(roots.map(({ file, path }) => readRoot(file, path)));
  for (const warning of options.dev === true ? [DEV_WARNING] : replacementWarnings(explicit)) io.err(warning);
  const osImage = await osImageOf(options.osImage ?? null, options.imageUrl ?? null);
  const { at: time } = options;
  const at = time === null ? new Date(io.now() * 1000) : readOption('--at', () => readTime(time));
  return {
    at,
    isOtherTime: time !== null,
    sources: await sourcesOf(options, { explicit, at }, io),
    roots: roots.map(({ file }) => file),
    ...(await snpOptionsOf(options, io)),
    composeFile: compose ?? undefined,
    inputNames: OPTION_NAMES,
    images: {
      ...(await imagesOf(options, osImage.files, io)),
      isForDevelopment: osImage.isForDevelopment,
      isNoKernelDigest: (hash) => hasFiles(osImage.isForDevelopment(hash)),
    },
    expected: expectedOf({ ...options, osImage: osImage.hash }, compose),
  };
}

/** Joins the expect file with the options. */
function demandsOf(options: VerifyCommandOptions, published: ExpectFile, given: Expected): Partial<AnswerOptions> {
  const { challenge = null, gpuTolerate = [], accept = [], connection = false, dev = false } = options;
  const expected = withPublished(published, given, gpuCount(options.gpus ?? null));
  const hasGpus = expected.gpus !== undefined;
  if (!hasGpus && gpuTolerate.length > 0) throw new CommandError('USAGE', '--gpu-tolerate needs --gpus');
  if (challenge !== null && options.reportData !== null && !hasGpus)
    throw new CommandError('USAGE', 'give --challenge or --report-data, not both');
  const names = readAccepted(
    accept.flatMap((list) => list.split(/\s*,\s*/)),
    '--accept',
  );
  const [least, most] = hasGpus ? [32, 32] : [1, 64];
  const asked = challenge === null ? {} : { challenge: hexOption('--challenge', challenge, least, most) };
  return {
    expected: { ...expected, ...asked, connection },
    accept: dev ? [...names, 'simulated'] : names,
    gpuTolerate,
  };
}

/** Loads the reader of the chain only if an option names one. */
async function judgeWithContract(
  options: VerifyCommandOptions,
  demanded: AnswerOptions,
  io: CommandIo,
): Promise<{ readonly judgement: DetailedVerdict; readonly contract: ContractReport | null }> {
  const { file, contract, chainId, rpcUrl, blockTag } = options;
  if ((contract ?? chainId ?? rpcUrl ?? blockTag) === undefined)
    return { judgement: await judge(file, demanded, io), contract: null };
  const { ContractReading } = await import('./contract/reading.ts');
  const reading = new ContractReading(options, demanded.expected ?? {}, process.env, () => io.now());
  try {
    const asking = await reading.demandedIn(demanded);
    // The chain may have been slow, and an enclave dates its evidence.
    const at = options.at === null ? new Date(io.now() * 1000) : asking.at;
    return { judgement: await judge(file, { ...asking, at }, io), contract: await reading.report() };
  } finally {
    await reading.close();
  }
}

async function judge(file: string, options: AnswerOptions, io: CommandIo): Promise<DetailedVerdict> {
  const isServer = isUrl(file) || (await stat(file).catch(() => null))?.isSocket() === true;
  if (isServer && (options.expected?.reportData ?? options.expected?.challenge) !== undefined)
    throw new CommandError(
      'USAGE',
      'a machine is asked over a challenge of its own, not over --report-data or --challenge',
    );
  if (isUrl(file)) return judgeServer(file, options);
  if (options.expected?.connection === true) throw new CommandError('USAGE', '--connection needs the URL of a server');
  if (isServer) return judgeSocket(file, options);
  const evidence = await readInput(file, io, MAX_INPUT_BYTES).catch((error: unknown) => {
    if (file.endsWith('.sock') && !existsSync(file))
      throw new VerifyInputError('INPUT_UNREADABLE', explainFailure({ socketPath: file }, 'ENOENT', true));
    if (!ADDRESS.test(file) || FILE_EXTENSION.test(file) || existsSync(file)) throw error;
    throw new VerifyInputError(
      'INPUT_UNREADABLE',
      `there is no file ${file}; for a server, write https://${file}, or http://${file} if it has no TLS`,
    );
  });
  checkEvidenceFile(evidence, file);
  return judgeAnswer(evidence, options);
}

const USE_HTTP =
  'it speaks no TLS. Write http:// in place of https://, which beyond this computer needs --accept forwarded';

/** All requests take one connection, because behind a balancer another one might reach another instance. */
function judgeServer(address: string, options: AnswerOptions): Promise<DetailedVerdict> {
  const kept = new KeptConnection();
  const get: Get = (url, maxAnswer) => callUrl(url, { timeoutMs: ANSWER_MS, maxAnswer, withoutTls: USE_HTTP, kept });
  return judgeUrl(address, get, options).finally(() => kept.close());
}

/** A host with a dot or a port, and perhaps a path. */
const ADDRESS = /^(localhost|\[[\da-f:]+\]|[\w-]+(\.[\w-]+)+|[\w-]+(?=:))(:\d+)?(\/|$)/i;
const FILE_EXTENSION = /\.(json|bin|hex|pem|der|crt|txt|dat|b64|quote|report|sock)$/i;

/** Asks the guest agent of this machine for evidence over a challenge of our own. @throws CommandError UNAVAILABLE */
async function judgeSocket(socket: string, options: AnswerOptions): Promise<DetailedVerdict> {
  const challenge = Buffer.from(newChallenge());
  const hex = challenge.toString('hex');
  const attest = (message: AgentRequestOf<'v1/Attest'>): Promise<UrlAnswer> =>
    callUrl(new URL('http://localhost/v1/Attest'), {
      message,
      socket,
      timeoutMs: ANSWER_MS,
      maxAnswer: MAX_INPUT_BYTES,
    });
  const ofGpus =
    options.expected?.gpus === undefined
      ? null
      : await attest({ gpu_challenge: hex, include_boottime_gpu_evidence: true });
  const answer = ofGpus === null || NO_GPUS.includes(ofGpus.status) ? await attest({ report_data: hex }) : ofGpus;
  if (answer.status !== 200) throw new CommandError('UNAVAILABLE', `${socket} gives no evidence: ${refusalOf(answer)}`);
  // A machine that lacks the expected GPUs is refused for that.
  const fresh = answer === ofGpus ? { challenge } : ofGpus === null ? { reportData: challenge } : {};
  const origin = { takesUnboundGpus: false, isReportDataFresh: true, withoutCertificate: 'socket' } as const;
  return judgeAnswer(answer.body, { ...options, expected: { ...options.expected, ...fresh } }, origin);
}
