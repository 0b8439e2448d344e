import { gpuFacts } from '../../attestation/verdict/gpu-facts.ts';
import type { DetailedVerdict } from '../../attestation/verdict/judge-answer.ts';
import type { Check, EvidenceVerdict } from '../../attestation/verdict/verdict.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { printable, printableJson } from '../../lib/encoding/printable.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { table } from '../table.ts';
import { adviceOn, type Asked } from './advice.ts';
import type { ContractReport } from './contract/report.ts';

/** One object on one line. */
export function verdictJson(judgement: DetailedVerdict, hint: string | null, contract: ContractReport | null): string {
  const { accepted, refusal, summary, nextSteps, simulated, imageVouchedBy, rows, checks, tlsKey, gpus } =
    judgement.verdict;
  const open = rows.filter(({ result }) => result === 'warning' || result === 'not checked');
  return printableJson({
    accepted,
    code: refusal?.code ?? null,
    reason: refusal === null ? null : messageChain(refusal),
    summary,
    nextSteps,
    simulated,
    ...(imageVouchedBy === undefined ? {} : { imageVouchedBy }),
    checks: checks.map(checkJson),
    ...(tlsKey === null ? {} : { tlsKey }),
    ...(gpus.length === 0 ? {} : { gpus }),
    ...(contract === null ? {} : { contract: contract.json }),
    ...jsonClaims(judgement),
    notes: [
      ...open.map(({ name, result, detail }) => `${name} (${result}): ${detail}`),
      ...(hint === null ? [] : [hint]),
    ],
  });
}

/** Yes or no is already in the tier. */
function checkJson({ name, tier, value }: Check): object {
  return typeof value === 'boolean' ? { name, tier } : { name, tier, value };
}

/** The answer, every check, and for accepted evidence what it is of. */
export function verdictText(
  { verdict }: DetailedVerdict,
  hint: string | null,
  asked: Asked,
  contract: ContractReport | null,
): readonly string[] {
  const { summary, rows } = verdict;
  const reason = verdict.refusal === null ? null : messageChain(verdict.refusal);
  const facts = verdict.accepted ? factsOf(verdict) : [];
  const advice = [hint ?? adviceOn(verdict, asked) ?? [], verdict.nextSteps].flat();
  return [
    summary,
    '',
    ...table(rows.map(({ name, result, detail }) => [result, name, detail === reason ? 'as said above' : detail])),
    ...(facts.length === 0 ? [] : ['', ...table(facts)]),
    ...(verdict.gpus.length === 0 ? [] : ['', ...table(gpuFacts(verdict.gpus))]),
    ...(contract === null ? [] : ['', ...table(contract.facts)]),
    ...(advice.length === 0 ? [] : ['', ...advice]),
  ].map(printable);
}

function factsOf({ application, tlsKey, claims }: EvidenceVerdict): readonly (readonly [string, string])[] {
  const { appId = '', composeHash = '', instanceId = '' } = application ?? {};
  const facts: readonly (readonly [string, string])[] = [
    ['application id', appId],
    ['compose hash', composeHash],
    ['instance id', instanceId],
    ['app epoch', typeof claims['appEpoch'] === 'number' ? String(claims['appEpoch']) : ''],
    ['TLS key', tlsKey?.pin ?? ''],
    ['valid until', typeof claims['validUntil'] === 'string' ? claims['validUntil'] : ''],
  ];
  return facts.filter(([, value]) => value !== '');
}

/**
 * `claims` of `verify --json`: those of the library, and further fields that scripts read. The host chooses some of these,
 * so `unsignedClaims` names them.
 */
function jsonClaims({ verdict, confirmed }: DetailedVerdict): {
  readonly claims: object;
  readonly unsignedClaims?: readonly string[];
} {
  const claims = { verified: Object.keys(verdict.claims).length > 0, ...verdict.claims };
  if (confirmed === null) return { claims };
  const { attestation, appInfo, launch } = confirmed;
  if (attestation === undefined || appInfo === null)
    return {
      claims:
        launch !== null && 'document' in launch ? { ...claims, timestampMs: launch.document.timestampMs } : claims,
    };
  const views = ['appInfo', 'appInfoBootTime'].flatMap((name) => {
    const signed = verdict.claims[name];
    return isJsonObject(signed) && !('osImageHash' in signed)
      ? [[name, { ...signed, osImageHash: hex(appInfo.osImageHash) }] as const]
      : [];
  });
  const appraised = verdict.checks.slice(
    0,
    verdict.checks.findIndex(({ name }) => name === 'binding'),
  );
  return {
    claims: {
      ...claims,
      ...Object.fromEntries(views),
      wire: attestation.wire,
      stack: attestation.stack.kind,
      config: attestation.stack.config,
      appraisal: {
        ...Object.fromEntries(appraised.map(({ name, tier, value }) => [name, { tier, value }])),
        reasons: appraised.flatMap(({ refusal }) => refusal?.code ?? []),
      },
    },
    unsignedClaims: ['wire', 'stack', 'config', ...views.map(([name]) => `${name}.osImageHash`)],
  };
}
