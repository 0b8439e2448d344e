// Puts one question to the command, the library, the page's logic and the service.
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Code, ConnectError } from '@connectrpc/connect';
import { type EvidenceVerdict, judgeEvidence, VerifyInputError } from '../../../src/attestation/index.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { judgeForm } from '../../../web/verifier/judge-form.ts';
import { SEED } from '../agent-directory.ts';
import { bytes } from '../agent-fixture.ts';
import { libraryOptions, type VerifiableMachine, verify } from '../cli/machines.ts';
import { clock } from '../running-agent.ts';
import { startTestVerifier } from './running-verifier.ts';

export interface Question {
  readonly evidence: Uint8Array;
  /** The content of `app-compose.json`. */
  readonly compose?: Uint8Array | undefined;
  readonly osImage?: string | undefined;
  readonly appId?: string | undefined;
  readonly challenge?: string | undefined;
  readonly reportData?: string | undefined;
  readonly gpus?: number | undefined;
  readonly device?: string | undefined;
  readonly measurement?: string | undefined;
  readonly platforms?: string[] | undefined;
  readonly gcpProjects?: string[] | undefined;
  readonly edition?: number | undefined;
  readonly accept: readonly string[];
  /** Puts code and GPUs into an expect file, if there is code to name. */
  readonly inFile: boolean;
}

/** null for input that is refused as wrong. */
export type Answer = {
  readonly accepted: boolean;
  readonly code: string;
  readonly summary: string;
  readonly imageVouchedBy: string;
  readonly checks: readonly string[];
} | null;

type Checks = readonly { readonly name: string; readonly tier: string }[];
const answerOf = (said: {
  accepted: boolean;
  code?: string | null;
  summary: string;
  imageVouchedBy?: string;
  checks: Checks;
}): Answer => ({
  accepted: said.accepted,
  code: said.code ?? '',
  // The words of a refusal may name what only one of them has, such as a URL of images.
  summary: said.accepted ? said.summary : said.summary.replace(/:.*/s, ''),
  imageVouchedBy: said.imageVouchedBy ?? '',
  checks: said.checks.map(({ name, tier }) => `${name} ${tier}`),
});
const ofVerdict = (verdict: EvidenceVerdict | null): Answer =>
  verdict && answerOf({ ...verdict, code: verdict.refusal?.code ?? '' });
const defined = <T extends object>(object: T) =>
  Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as {
    [K in keyof T]?: Exclude<T[K], undefined>;
  };

const demandsOf = ({ device, measurement, edition, platforms, gcpProjects }: Partial<Question>) =>
  defined({
    devices: device?.split(','),
    mrAggregated: measurement?.split(','),
    minimumTcbEvaluationNumber: edition,
    platforms,
    gcpProjects,
  });

/** All four trust what `machine.trust` names. The page has no field for GCP's firmware, so none gets that. */
export async function fourVerifiers(machine: VerifiableMachine) {
  const trust = { ...machine.trust, gcpPcr0: [] };
  const chosen = (path: string | null = '') => ({ name: path ?? '', bytes: readFileSync(path ?? '') });
  const [collateral, measurements] = [chosen(trust.collateral), chosen(trust.knownMeasurements)];
  const roots = trust.roots.map(chosen);
  const service = await startTestVerifier({
    clock,
    roots: developmentRoots(bytes(SEED)),
    gpuRoots: roots.map((root) => root.bytes),
    collateral: collateral.bytes.toString(),
    measurements: JSON.parse(measurements.bytes.toString()),
  });
  const saved = (name: string, content: Uint8Array | string): string => {
    writeFileSync(join(service.directory, name), content);
    return join(service.directory, name);
  };

  return async (question: Question) => {
    const { evidence, appId, challenge, reportData, accept } = question;
    const hash = question.compose && createHash('sha256').update(question.compose).digest('hex');
    const inFile = question.inFile && (hash ?? question.osImage) !== undefined;
    const listed = defined({
      composeHashes: hash && [hash],
      osImages: question.osImage && [question.osImage],
      gpus: question.gpus,
      ...demandsOf(question),
    });
    const file = inFile ? JSON.stringify({ version: 1, ...listed }) : undefined;
    const given: Partial<Question> = inFile ? {} : question;
    const { compose, osImage, gpus, device, measurement, edition } = given;
    const demands = demandsOf(given);
    const anyOf = (list?: string[]) => list && { anyOf: list };
    const values = defined({ appId, challenge, reportData, gpus, composeHash: compose && hash, osImageHash: osImage });

    const { status, lines } = await verify({ trust }, saved('evidence', evidence), {
      ...defined({ appId, challenge, reportData, osImage, gpus: gpus?.toString() }),
      ...defined({ compose: compose && saved('compose', compose), expect: file && saved('expect', file) }),
      ...defined({ device: demands.devices, measurement: demands.mrAggregated, minTcbEvaluation: edition?.toString() }),
      ...defined({ platform: demands.platforms, gcpProject: demands.gcpProjects }),
      accept,
      json: true,
    });
    const options = { ...libraryOptions({ trust }), accept };
    const library = await judgeEvidence(evidence, {
      ...options,
      expected: { ...(inFile ? listed : {}), ...values, ...demands } as object,
    }).catch((error: unknown) => (error instanceof VerifyInputError ? null : Promise.reject(error)));
    const form = {
      source: { evidence, ...defined({ challenge, reportData }) },
      ...defined({ appId, osImage, gpus: gpus?.toString() }),
      ...defined({ devices: device, mrAggregated: measurement, minTcbEvaluation: edition?.toString() }),
      ...defined({ platforms: demands.platforms?.join(), gcpProjects: demands.gcpProjects?.join() }),
      compose: compose && { name: 'compose', bytes: compose },
      expect: file === undefined ? undefined : { name: 'expect', bytes: Buffer.from(file) },
      accept: accept.join(' '),
      collateral,
      measurements,
      roots,
    };
    const page = await judgeForm(form, { fetch: () => Promise.reject(new Error('no network')), now: options.at });
    const served = await service.client
      .verify({
        evidence,
        ...values,
        ...defined({
          expectFile: file,
          devices: anyOf(demands.devices),
          mrAggregated: anyOf(demands.mrAggregated),
          minimumTcbEvaluationNumber: edition,
          platforms: anyOf(demands.platforms),
          gcpProjects: anyOf(demands.gcpProjects),
        }),
        accept: [...accept],
      })
      .catch((error: unknown) =>
        ConnectError.from(error).code === Code.InvalidArgument ? null : Promise.reject(error),
      );
    return {
      status,
      verdict: library,
      pageState: page.state,
      command: status === 2 ? null : answerOf(JSON.parse(lines.join(''))),
      library: ofVerdict(library),
      page: ofVerdict(page.verdict),
      service: served && answerOf(served),
    };
  };
}
