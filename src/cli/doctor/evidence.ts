import { INSTALL_PROVIDER } from '../../attestation/dcap/missing-chain.ts';
import { ANY_TCB } from '../../attestation/appraisal/policy.ts';
import { readEvidence } from '../../attestation/forms/read-evidence.ts';
import { parseNsmDocument } from '../../attestation/nitro/document.ts';
import { readRoot } from '../../attestation/roots/given-roots.ts';
import { vendorRoots } from '../../attestation/roots/vendor-roots.ts';
import { examine } from '../../attestation/verdict/examine.ts';
import type { Inspection } from '../../attestation/verdict/inspect.ts';
import { decodeAttestation } from '../../attestation/wire/decode.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { hardwareOf, rowsOf } from '../../attestation/verdict/rows.ts';
import type { Witnesses } from './clock.ts';
import { isOfCollateral } from './collateral.ts';
import { codeOf, failure, type Finding, notChecked } from './finding.ts';
import type { Judged, JudgingContext } from './verifier.ts';

const SIMULATED =
  'If the hardware is simulated, run `dstack doctor --dev`, or name its root with --root and its collateral with --collateral.';
const REMEDIES: Readonly<Record<string, string>> = {
  ISSUER_UNKNOWN: `${SIMULATED} Otherwise distrust the host.`,
  PCK_CERTIFICATION_UNSUPPORTED: `Have the host's operator ${INSTALL_PROVIDER}.`,
  REPORT_DATA_MISMATCH: 'The agent gives recorded evidence, as the simulator can. Use `dstack dev` or real hardware.',
  RTMR3_MISMATCH: 'Another program has extended a register without logging it. Remove that program, and reboot.',
};

/** Verifies fresh evidence as `dstack verify` does, without expecting any application. */
export async function tryEvidence(
  evidence: Uint8Array,
  challenge: Uint8Array,
  context: JudgingContext,
): Promise<Judged> {
  const { settings, verifier, witnesses } = context;
  try {
    noteTime(evidence, witnesses);
    checkRootIsKnown(evidence, settings.roots);
    const verdict = await verifier.judge(evidence, { expected: { reportData: challenge }, tcb: ANY_TCB });
    if (verdict.refusal !== null) throw verdict.refusal;
    return { finding: accepted(verdict, verifier.hasOwnRoots), verdict };
  } catch (error) {
    if (isOfCollateral(error))
      return { finding: notChecked('evidence', 'it was made, but cannot be verified without collateral'), error };
    const code = codeOf(error);
    const remedy =
      REMEDIES[code] ?? `See ${code} in docs/reference/refusals.md. If the machine is genuine, send in a --report.`;
    // Refusals of the event log or the configuration may quote them.
    const isPublic =
      (error instanceof VerificationError || error instanceof AppraisalError) && !/EVENT|CONFIG/.test(code);
    return { finding: { ...failure('evidence', error, remedy), isPublic }, error };
  }
}

/** Nitro hardware signs the time. */
function noteTime(evidence: Uint8Array, witnesses: Witnesses): void {
  const { platform } = decodeAttestation(evidence);
  if (platform.kind !== 'nitro-enclave' && platform.kind !== 'aws-nitro-tpm') return;
  const { timestampMs } = parseNsmDocument(
    platform.kind === 'nitro-enclave' ? platform.nsmQuote : platform.attestationDoc,
  );
  witnesses.add('the time in the evidence', timestampMs / 1000);
}

/** Simulated evidence would otherwise be blamed on the collateral, which no vendor has for it. */
function checkRootIsKnown(evidence: Uint8Array, given: readonly Uint8Array[]): void {
  const { sevSnp, ...others } = vendorRoots();
  const vendors = [...Object.values(sevSnp), ...Object.values(others)].filter((root) => root instanceof Uint8Array);
  const known = [...vendors, ...given].map((root) => readRoot(root, 'a root').subjectRaw);
  for (const anchor of examine(readEvidence(evidence)).anchors) {
    const chain = anchor.certificates().map((der) => parseCertificate(der));
    const root = chain.find(({ issuerRaw, subjectRaw }) => equalBytes(issuerRaw, subjectRaw));
    if (root !== undefined && !known.some((name) => equalBytes(name, root.subjectRaw)))
      throw new VerificationError(
        'ISSUER_UNKNOWN',
        "it is signed under a root that is neither a vendor's nor a given one",
      );
  }
}

function accepted(verdict: Inspection, hasOwnRoots: boolean): Finding {
  const hardware = hardwareOf(verdict.checks.find(({ name }) => name === 'hardware') ?? { value: null });
  const firmware = rowsOf(verdict, 'challenge').find(({ name }) => name === 'firmware');
  const says = [
    hasOwnRoots
      ? `fresh, of ${hardware} under a root that is not the vendor's, so it may be simulated`
      : `fresh, signed by ${hardware}`,
    firmware?.result === 'passed' ? 'firmware up to date' : null,
    firmware?.result === 'warning'
      ? `firmware ${firmware.detail}, which a KMS refuses unless it is set to accept that`
      : null,
    firmware?.result === 'not checked' ? 'firmware not checked' : null,
  ];
  const status = hasOwnRoots || firmware?.result === 'warning' ? 'warning' : 'ok';
  return { subject: 'evidence', status, says: says.filter((part) => part !== null).join('; '), isPublic: true };
}
