import type { CommandIo } from '../command-io.ts';
import type { CommandResult } from '../command-result.ts';
import { replaceUserFile } from '../replace-file.ts';
import { table } from '../table.ts';
import { newChallenge } from '../../attestation/verdict/challenge.ts';
import { tryAgent } from './agent.ts';
import { isNotYetValid, Witnesses } from './clock.ts';
import { collateralFinding } from './collateral.ts';
import { makeEvidence } from './evidence-source.ts';
import { tryEvidence } from './evidence.ts';
import { type Finding, notChecked, type Subject, withoutCredentials } from './finding.ts';
import { tryIdentity } from './identity.ts';
import { tryKms } from './kms.ts';
import { reportText } from './report.ts';
import { type DoctorOptions, type Environment, readSettings } from './settings.ts';
import { Verifier } from './verifier.ts';

export interface Surroundings {
  readonly io: CommandIo;
  readonly environment: Environment;
  /** Milliseconds for each step. */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 15_000;
/** Causes come before their effects. */
const MENDING_ORDER: readonly Subject[] = [
  'configuration',
  'devices',
  'clock',
  'agent',
  'collateral',
  'evidence',
  'KMS',
  'identity',
];
const NO_ANSWER =
  /^(UNREACHABLE|TIMEOUT|UNAVAILABLE|INVALID_ANSWER|NOT_READY|RESOURCE_EXHAUSTED|DEADLINE_EXCEEDED|DEVICE_(BUSY|TIMEOUT)|KMS_(UNREACHABLE|NOT_READY)|COLLATERAL_UNAVAILABLE)$/;

/** `dstack doctor`. @throws CommandError, VerifyInputError for wrong options */
export async function runDoctor(options: DoctorOptions, surroundings: Surroundings): Promise<CommandResult> {
  const { io, environment, timeoutMs = TIMEOUT_MS } = surroundings;
  const settings = await readSettings(options, environment, io);
  const witnesses = new Witnesses(() => io.now());
  const verifier = new Verifier(settings, io, witnesses, timeoutMs);
  const context = { settings, verifier, witnesses };
  const challenge = newChallenge();

  const agent = await tryAgent(settings, timeoutMs);
  const { devices, evidence, reportData, agentFailure } = await makeEvidence(agent, settings, {
    challenge,
    environment,
    timeoutMs,
  });
  const at = io.now();
  const [own, replicas, identity] = await Promise.all([
    evidence === null ? null : tryEvidence(evidence, reportData, context),
    tryKms({ ...context, pin: settings.pin ?? agent.kmsRoot, timeoutMs }),
    tryIdentity(agent, settings, timeoutMs),
  ]).finally(() => verifier.close());
  const judged = own === null ? replicas : [own, ...replicas];
  const ofEvidence = [agentFailure, own?.finding].flatMap((finding) => finding ?? []);
  const findings = [
    settings.row(agent.finding),
    devices,
    agent.finding,
    identity,
    ...(ofEvidence.length > 0 ? ofEvidence : [notChecked('evidence', 'neither an agent nor a device made any')]),
    await collateralFinding(judged, context, io.now()),
    witnesses.finding(judged.some(({ error }) => isNotYetValid(error))),
    ...replicas.map(({ finding }) => finding),
  ].map((finding): Finding => ({ ...finding, says: withoutCredentials(finding.says) }));

  if (options.report !== undefined) {
    const answers = [...verifier.answers.values()];
    await replaceUserFile(
      options.report,
      reportText({ findings, evidence, challenge: reportData, answers, agentVersion: agent.version, at }),
    );
    io.err(`wrote ${options.report}`);
  }
  return resultOf(findings);
}

function resultOf(findings: readonly Finding[]): CommandResult {
  // An agent without keys only waits for whatever else has failed.
  const rank = ({ subject, code }: Finding): number =>
    code === 'NOT_READY' ? MENDING_ORDER.length : MENDING_ORDER.indexOf(subject);
  const [first] = findings.filter(({ status }) => status === 'failed').toSorted((a, b) => rank(a) - rank(b));
  // No key is asked for, so an agent that answers may still refuse one.
  const open = [
    ...new Set(findings.filter(({ status }) => status === 'not checked').map(({ subject }) => subject)),
    'keys',
  ];
  const summary =
    first === undefined
      ? `No failure in what was tried. Not checked: ${open.join(', ')}.`
      : `Mend first: ${first.subject} (${first.code}). ${first.remedy}`;
  const checks = findings.map(({ subject, status, says, code = null, remedy = null }) => ({
    subject,
    status,
    says,
    code,
    remedy,
  }));
  return {
    text: [...table(findings.map(({ status, subject, says }) => [status, subject, says])), '', summary],
    json: {
      ok: first === undefined,
      mend: first === undefined ? null : checks[findings.indexOf(first)],
      checks,
      not_checked: open,
    },
    status: first === undefined ? 0 : NO_ANSWER.test(first.code ?? '') ? 3 : 1,
  };
}
