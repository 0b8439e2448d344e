import type { Check, EvidenceVerdict } from '../../attestation/verdict/verdict.js';
import { printable, printableJson } from '../../lib/encoding/printable.js';
import { messageChain } from '../../lib/errors/base.js';
import { table } from '../table.js';
import { gpuFacts } from './gpus.js';
import { headlineOf } from './headline.js';
import { jsonClaims } from './json-claims.js';
import type { Judgement } from './judge-file.js';

/** One object on one line. */
export function verdictJson(judgement: Judgement, hint: string | null): string {
  const { accepted, refusal, checks, gpus } = judgement.verdict;
  const open = judgement.rows.filter(({ result }) => result === 'warning' || result === 'not checked');
  return printableJson({
    accepted,
    code: refusal?.code ?? null,
    reason: refusal === null ? null : messageChain(refusal),
    checks: checks.map(checkJson),
    ...(gpus.length === 0 ? {} : { gpus }),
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
export function verdictText({ verdict, rows }: Judgement, hint: string | null): readonly string[] {
  const headline = headlineOf(verdict, rows);
  const reason = verdict.refusal === null ? null : messageChain(verdict.refusal);
  const facts = verdict.accepted ? factsOf(verdict) : [];
  const advice = hint ?? ADVICE[verdict.refusal?.code ?? ''];
  return [
    headline,
    '',
    ...table(rows.map(({ name, result, detail }) => [result, name, detail === reason ? 'as said above' : detail])),
    ...(facts.length === 0 ? [] : ['', ...table(facts)]),
    ...(verdict.gpus.length === 0 ? [] : ['', ...table(gpuFacts(verdict.gpus))]),
    ...(advice === undefined ? [] : ['', advice]),
  ].map(printable);
}

/** Advice for refusals that an option of this command resolves. */
const ADVICE: Readonly<Record<string, string>> = {
  COLLATERAL_UNAVAILABLE:
    'The vendor publishes what is missing. Look it up with --online, or name a file with --collateral (SEV-SNP: or --amd-cert).',
  SNP_ROOT_NOT_CONFIGURED: "--root names another line of processors. Leave it out: AMD's roots are built in.",
  IMAGE_NOT_VERIFIABLE:
    'The evidence does not describe its image. Give --os-image its unpacked folder, or name a file with its measurements with --known-measurements.',
  ACPI_TABLES_NOT_COMPUTABLE:
    'Name a file with measurements of such a machine that you trust, with --known-measurements.',
  APPLICATION_NOT_MEASURED:
    'A Nitro Enclave is its image: compare that with --os-image. A quote alone lacks the event log.',
};

function factsOf({ application, claims }: EvidenceVerdict): readonly (readonly [string, string])[] {
  const { appId = '', composeHash = '', instanceId = '' } = application ?? {};
  const facts: readonly (readonly [string, string])[] = [
    ['application id', appId],
    ['compose hash', composeHash],
    ['instance id', instanceId],
    ['valid until', typeof claims['validUntil'] === 'string' ? claims['validUntil'] : ''],
  ];
  return facts.filter(([, value]) => value !== '');
}
