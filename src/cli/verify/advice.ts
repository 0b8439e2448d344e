// The command's words for what to do after a refusal.
import { NotUnderRoot } from '../../attestation/evidence-path.ts';
import { QuoteWithoutTpm } from '../../attestation/launch/refusals.ts';
import { checkOf, isSevSnp } from '../../attestation/verdict/check.ts';
import type { InputNames } from '../../attestation/verdict/input-names.ts';
import { GpusNotBound } from '../../attestation/verdict/unbound-gpus.ts';
import type { EvidenceVerdict } from '../../attestation/verdict/verdict.ts';

export const OPTION_NAMES: InputNames = {
  code: '--expect <file> or --compose <file>',
  image: '--os-image <hash>',
  challenge: '--challenge <hex>',
  platform: (name) => `--platform ${name}`,
  project: '--gcp-project <number>',
  'KMS root': '--kms-root <hex>',
  minimum: '--sev-snp-tcb-requirements <file>',
  'revocation list': '--amd-cert <file>',
  accept: (names) => `--accept ${names.join()}`,
};

export interface Asked {
  readonly isOnline: boolean;
  /** True when the user gave a minimum firmware for SEV-SNP. */
  readonly hasMinimum: boolean;
  /** The file or address that the user gave. */
  readonly source: string;
}

/** Advice beside the verdict's own next steps. The check that failed says more than a code with several causes. */
export function adviceOn(
  { checks, refusal, claims }: EvidenceVerdict,
  { isOnline, hasMinimum, source }: Asked,
): string | undefined {
  const failed = checks.find((check) => check.refusal === refusal);
  if (failed === undefined || refusal === null) {
    const { tier, value } = checkOf(checks, 'gpus');
    return tier === 'none' && value !== null ? `To check the GPUs, add --gpus ${String(value)}.` : undefined;
  }
  if (refusal instanceof QuoteWithoutTpm) return undefined;
  if (refusal.code === 'IMAGE_NOT_VERIFIABLE' && (claims['config'] ?? '') === '') return WITHOUT_CONFIGURATION;
  if (failed.name === 'revocation') return isOnline ? undefined : "With --online, the command asks AMD's key service.";
  if (isOnline && refusal.code === 'COLLATERAL_UNAVAILABLE')
    return 'No service delivered what is missing. Try again later, or name another with --pccs, --amd-kds or --nvidia-proxy.';
  if (hasMinimum && failed.name === 'tcb-status' && isSevSnp(checks) && failed.value === 'OutOfDate')
    return 'No accepted status overrides your minimum. Have the host updated, or lower the minimum.';
  if (refusal instanceof GpusNotBound) return 'To accept such GPUs, add --gpu-tolerate unbound.';
  if (isOfOtherRoot(refusal))
    return 'Evidence of `dstack dev` needs --dev, in a shell that has loaded the env file of that very system (after --onboard: `. ~/.dstack-onboard/env`). That of real hardware needs neither --dev nor --root.';
  if (refusal.code === 'EXPECTATION_MISSING' && failed.name === 'report-data' && /^https:\/\//i.test(source))
    return checkOf(checks, 'binding').value === 'list of certificates'
      ? BEHIND_INGRESS
      : withoutChallenge(new URL(source));
  if (refusal.code === 'EXPECTATION_MISSING' && failed.name === 'gpus')
    return 'Give the challenge that the GPUs were sent with --challenge.';
  return ADVICE[refusal.code];
}

function isOfOtherRoot(error: unknown): boolean {
  return error instanceof NotUnderRoot || (error instanceof Error && isOfOtherRoot(error.cause));
}

/** The image's files do not help here, since the registers depend on the machine's shape too. */
const WITHOUT_CONFIGURATION =
  'The evidence lacks the configuration of its VM. Verify a response that has vm_config, or name a file with the measurements of the image with --known-measurements.';

const BEHIND_INGRESS = 'This site has only the evidence of dstack-ingress. Ask its owner to serve /attestation.';

/** A server always gets a challenge, so this one answered 404 and was judged by its certificate. */
function withoutChallenge({ origin, pathname }: URL): string {
  return ['/', '/attestation'].includes(pathname)
    ? 'This server has no /attestation. For an application, give the address of its guest agent, usually on port 8090.'
    : `This server has no such page. Give ${origin} without a path.`;
}

/** Advice for refusals that an option of this command resolves. */
const ADVICE: Readonly<Record<string, string>> = {
  COLLATERAL_UNAVAILABLE:
    'The vendor publishes what is missing. Look it up with --online, or name a file with --collateral (SEV-SNP: or --amd-cert).',
  CONNECTION_NOT_ATTESTED:
    'A gateway or a proxy may stand between. Ask the owner for an https address whose TLS ends in the machine.',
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
