import { NotUnderRoot } from '../../attestation/evidence-path.js';
import { QuoteWithoutTpm } from '../../attestation/launch/refusals.js';
import { checkOf } from '../../attestation/verdict/check.js';
import { gpuFacts } from '../../attestation/verdict/gpu-facts.js';
import type { DetailedVerdict } from '../../attestation/verdict/judge-answer.js';
import { GpusNotBound } from '../../attestation/verdict/unbound-gpus.js';
import type { Check, EvidenceVerdict } from '../../attestation/verdict/verdict.js';
import { hex } from '../../lib/encoding/hex.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { printable, printableJson } from '../../lib/encoding/printable.js';
import { messageChain } from '../../lib/errors/base.js';
import { table } from '../table.js';
import type { ContractReport } from './contract/report.js';

/** One object on one line. */
export function verdictJson(judgement: DetailedVerdict, hint: string | null, contract: ContractReport | null): string {
  const { accepted, refusal, summary, simulated, imageVouchedBy, rows, checks, tlsKey, gpus } = judgement.verdict;
  const open = rows.filter(({ result }) => result === 'warning' || result === 'not checked');
  return printableJson({
    accepted,
    code: refusal?.code ?? null,
    reason: refusal === null ? null : messageChain(refusal),
    summary,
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

interface Asked {
  readonly isOnline: boolean;
  /** True when the user gave a minimum firmware for SEV-SNP. */
  readonly hasMinimum: boolean;
  /** The file or address that the user gave. */
  readonly source: string;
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
  const advice = hint ?? adviceOn(verdict, asked);
  return [
    summary,
    '',
    ...table(rows.map(({ name, result, detail }) => [result, name, detail === reason ? 'as said above' : detail])),
    ...(facts.length === 0 ? [] : ['', ...table(facts)]),
    ...(verdict.gpus.length === 0 ? [] : ['', ...table(gpuFacts(verdict.gpus))]),
    ...(contract === null ? [] : ['', ...table(contract.facts)]),
    ...(advice === undefined ? [] : ['', advice]),
    ...(hasChosenItsCheck(verdict) ? ['', NAME_THE_PLATFORM] : []),
  ].map(printable);
}

const NAME_THE_PLATFORM =
  'No platform was expected, so the machine chose this weaker check of its image. Ask the owner where the application runs, and give that with --platform or --gcp-project.';

function hasChosenItsCheck({ imageVouchedBy, checks }: EvidenceVerdict): boolean {
  return imageVouchedBy === 'vtpm' && !checks.some(({ name }) => name === 'platform');
}

/** The check that failed says more than the code, where one code has several causes. */
function adviceOn({ checks, refusal }: EvidenceVerdict, { isOnline, hasMinimum, source }: Asked): string | undefined {
  const failed = checks.find((check) => check.refusal === refusal);
  if (failed === undefined || refusal === null) {
    const { tier, value } = checkOf(checks, 'gpus');
    return tier === 'none' && value !== null ? `To check the GPUs, add --gpus ${String(value)}.` : undefined;
  }
  if (refusal instanceof QuoteWithoutTpm) return undefined;
  if (failed.name === 'revocation')
    return `${isOnline ? "Try again later to get AMD's list" : "Look AMD's list up with --online"}, or name its file with --amd-cert. The simulator of \`dstack dev\` has no list.`;
  if (isOnline && refusal.code === 'COLLATERAL_UNAVAILABLE')
    return 'No service delivered what is missing. Try again later, or name another with --pccs, --amd-kds or --nvidia-proxy.';
  const isSnpFirmware = failed.name === 'tcb-status' && String(checkOf(checks, 'hardware').value).endsWith('sev-snp');
  if (isSnpFirmware && !hasMinimum) return 'Name a file with the minimum firmware, with --sev-snp-tcb-requirements.';
  if (isSnpFirmware && failed.value === 'OutOfDate')
    return 'No accepted status overrides your minimum. Have the host updated, or lower the minimum.';
  if (refusal instanceof GpusNotBound) return 'To accept such GPUs, add --gpu-tolerate unbound.';
  if (isOfOtherRoot(refusal))
    return 'Evidence of `dstack dev` needs --dev, in a shell that has loaded the env file of that very system (after --onboard: `. ~/.dstack-onboard/env`). That of real hardware needs neither --dev nor --root.';
  if (refusal.code === 'EXPECTATION_MISSING' && failed.name === 'report-data' && /^https:\/\//i.test(source))
    return checkOf(checks, 'binding').value === 'list of certificates'
      ? BEHIND_INGRESS
      : withoutChallenge(new URL(source));
  return refusal.code === 'EXPECTATION_MISSING' ? MISSING[failed.name] : ADVICE[refusal.code];
}

function isOfOtherRoot(error: unknown): boolean {
  return error instanceof NotUnderRoot || (error instanceof Error && isOfOtherRoot(error.cause));
}

const BEHIND_INGRESS =
  'This site has only the evidence of dstack-ingress. Ask its owner to serve /attestation, or take both risks with --accept certificate-key,ingress.';

/** A server always gets a challenge, so this one answered 404 and was judged by its certificate. */
function withoutChallenge({ origin, pathname }: URL): string {
  return ['/', '/attestation'].includes(pathname)
    ? 'This server has no /attestation. For an application, give the address of its guest agent, usually on port 8090.'
    : `This server has no such page. Give ${origin} without a path.`;
}

const MISSING: Readonly<Record<string, string>> = {
  'report-data': 'For a saved response of /attestation, give the challenge that you sent with --challenge.',
  gpus: 'Give the challenge that the GPUs were sent with --challenge.',
  'compose-hash': "Give the owner's expect.json with --expect, or its app-compose.json with --compose.",
  'os-image-hash': 'Give the hash of the OS image with --os-image, or an expect file that lists it.',
};

/** Advice for refusals that an option of this command resolves. */
const ADVICE: Readonly<Record<string, string>> = {
  COLLATERAL_UNAVAILABLE:
    'The vendor publishes what is missing. Look it up with --online, or name a file with --collateral (SEV-SNP: or --amd-cert).',
  CHAIN_UNAVAILABLE: 'Try again later, or name other endpoints with --rpc-url or ETH_RPC_URL.',
  TCB_EVALUATION_TOO_OLD:
    "The collateral has an older edition of Intel's ratings. Name newer collateral with --pccs or --collateral.",
  SNP_ROOT_NOT_CONFIGURED: "--root names another line of processors. Leave it out: AMD's roots are built in.",
  IMAGE_NOT_VERIFIABLE:
    'The evidence does not describe its image. Give --os-image its unpacked folder, or name a file with its measurements with --known-measurements. On GCP, verify the response of Attest or Info, not that of GetQuote.',
  ACPI_TABLES_NOT_COMPUTABLE:
    'Name a file with its measurements with --known-measurements. Never take them from the machine that you verify.',
  APPLICATION_NOT_MEASURED:
    'A Nitro Enclave is its image: compare that with --os-image. A quote alone lacks the event log.',
};

function factsOf({ application, tlsKey, claims }: EvidenceVerdict): readonly (readonly [string, string])[] {
  const { appId = '', composeHash = '', instanceId = '' } = application ?? {};
  const facts: readonly (readonly [string, string])[] = [
    ['application id', appId],
    ['compose hash', composeHash],
    ['instance id', instanceId],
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
