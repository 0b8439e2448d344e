import { measuredAppEpoch } from '../../attestation/evidence/app-epoch.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { appInfo, unverifiedAppInfo } from '../../attestation/evidence/measurements.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { machineDifference } from '../../attestation/evidence/same-machine.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { stripForCertificate } from '../../attestation/wire/strip.ts';
import { PROOF_BYTES } from '../../lib/crypto/key-proof.ts';
import { certificateReportData } from '../../lib/crypto/report-data.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import type { AppInfo } from '../../lib/x509/app-info-extension.ts';
import { type Csr, type CsrConfig, type CsrEvidence, decodeCsr } from '../../lib/x509/csr.ts';
import type { CertificateEvidence } from '../../lib/x509/dstack-extensions.ts';
import { serialNumber } from '../../lib/x509/issue.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import { issueAppCa, issueAppLeaf } from '../../lib/x509/profiles.ts';
import { serverCaOf } from '../../lib/x509/server-ca.ts';
import { defaultValidity, LAST_SECOND, type Validity } from '../../lib/x509/validity.ts';
import { verifyCsr } from '../../lib/x509/verify-csr.ts';
import { admit } from '../admission/admit.ts';
import type { ReservedNames } from './certificate-names.ts';
import type { AppKeyRequest, ReleaseDependencies } from './release-app-key.ts';
import type { IssuedCertificate } from './release-log.ts';
import { gatewayRole, rootsOfChain } from '../epochs/gateway-chains.ts';

export interface SignCertificateRequest extends Pick<AppKeyRequest, 'launchTicket' | 'gpuBootRecord' | 'peer'> {
  /** For the evidence in the request; empty or missing for none. */
  readonly proof?: Uint8Array | undefined;
  readonly apiVersion: number;
  readonly csr: Uint8Array;
  /** ECDSA-P256-SHA256 over `csr`, DER. */
  readonly signature: Uint8Array;
  /** "" for the configuration embedded in the evidence. */
  readonly vmConfig: string;
  /** The machine the connection is bound to, which gets certificates only for itself; null when not bound. */
  readonly boundMachine: VerifiedAttestation | null;
  /** These two as in `AdmissionRequest`. */
  readonly shownRoot?: number;
  readonly trustedRoot?: number | undefined;
  /** As in `SentEvidence`. */
  readonly sender: string;
  /** Called with the evidence in the request as soon as it is verified. */
  readonly identified?: (verified: VerifiedAttestation) => void;
}

/** All in PEM. */
export interface SignedCertificate {
  /** Leaf first. */
  readonly certificateChain: string[];
  /** "" unless the certificate can call the KMS. */
  readonly serverCa: string;
}

export interface SignCertificateDependencies extends ReleaseDependencies {
  readonly verifier: AttestationVerifier;
  /** Unix seconds. */
  readonly clock: () => number;
  /** Names that no application may have. */
  readonly reserved: ReservedNames;
}

/**
 * SignCert (notes/kms.md section 13.6): a certificate with its chain. The decision rests on the evidence
 * inside the request, which must be bound to the certified key. The CA is that of the measured app epoch, or of the
 * current one if that is unknown. The steps in order; those of `admit` are the same for every release.
 * @throws ServiceError INVALID_ARGUMENT (version, request, signature, proof), VerificationError in the context "Quote
 *   verification failed", AppraisalError SESSION_OTHER_MACHINE, what `admit` and `ReleaseLog` throw
 */
export async function signCertificate(
  request: SignCertificateRequest,
  dependencies: SignCertificateDependencies,
): Promise<SignedCertificate> {
  const { self, verifier, rules, keyring, clock, reserved, releases } = dependencies;
  const csr = decodeSigned(request);
  const { config } = csr;
  reserved.check(config);
  const proof = proofToCopy(request);
  const now = clock();
  const longest = defaultValidity(now);
  const validity = requestedValidity(config, longest, now);
  const verified = await verifyEvidence(csr, request.sender, verifier);
  request.identified?.(verified);
  // Only now, so that callers without evidence cause no question to the policy.
  await self.check();
  const { attestation } = verified;
  assertOfMachine(verified, request.boundMachine);
  const { vmConfig, launchTicket, gpuBootRecord, shownRoot, trustedRoot, boundMachine } = request;
  const sessionBound = boundMachine !== null;
  const caller = { verified, vmConfig, launchTicket, gpuBootRecord, sessionBound, boundMachine, shownRoot };
  const admission = await admit(
    {
      ...caller,
      epochs: { appEpoch: measuredAppEpoch(verified) },
      trustedRoot,
      subject: config.subject,
      view: 'boot-time',
      operation: 'app_get_cert',
      needsNoProof: true,
    },
    rules,
  );
  const { bootInfo, keyEpochs } = admission;
  const { deriver, rootCa } = keyring.at(keyEpochs.rootEpoch);
  const appId = Buffer.from(bootInfo.appId, 'hex');
  const appCaKey = deriver.appCa(appId, keyEpochs.appEpoch);
  const appCa = issueAppCa(appCaKey, appId, longest, rootCa, reserved.toExclude(config));
  const leaf = issueAppLeaf(
    {
      subject: { organization: config.organization, commonName: config.subject },
      spki: csr.spki,
      subjectAltNames: config.subjectAltNames,
      serverAuth: config.serverAuth,
      clientAuth: config.clientAuth,
      appId,
      appInfo: config.withAppInfo ? certificateAppInfo(verified, vmConfig) : null,
      attestation: config.withAttestation ? encodeAttestation(stripForCertificate(attestation)) : null,
      validity,
      appEpoch: keyEpochs.appEpoch,
      proof,
    },
    appCa,
  );
  const certificate = recordOf(csr, validity, bootInfo);
  await releases.append({ method: 'SignCert', peer: request.peer, verified, admission, certificate });
  const epochs = { signer: keyEpochs.rootEpoch, oldest: rules.authorizer.grantRules.served.oldestRootEpoch };
  const roots = rootsOfChain(gatewayRole(config.subject, admission), epochs, keyring, longest);
  return {
    certificateChain: [certificatePem(leaf), appCa.certificatePem, ...roots],
    serverCa: config.withAttestation && config.clientAuth ? serverCaOf(rootCa) : '',
  };
}

function decodeSigned({ apiVersion, csr, signature }: SignCertificateRequest): Csr {
  if (apiVersion !== 1 && apiVersion !== 2) throw invalidArgument(`Unsupported API version: ${apiVersion}`);
  const request = decodeCsr(csr, apiVersion);
  verifyCsr(csr, request, signature);
  return request;
}

/** It is judged only when the certificate asks for keys, since its holder can put any proof into one of their own. */
function proofToCopy({ proof }: SignCertificateRequest): Uint8Array | null {
  if (proof === undefined || proof.length === 0) return null;
  if (proof.length !== PROOF_BYTES) throw invalidArgument(`proof must be ${PROOF_BYTES} bytes, got ${proof.length}`);
  return proof;
}

/** Verifies evidence that must be bound to the certified key. The verifier also decodes it. */
async function verifyEvidence(
  { evidence, spki }: Csr,
  sender: string,
  verifier: AttestationVerifier,
): Promise<VerifiedAttestation> {
  try {
    return await verifier.verify({
      evidence: asInCertificate(evidence),
      reportData: certificateReportData(spki),
      sender,
    });
  } catch (error) {
    throw withContext(error, 'Quote verification failed');
  }
}

function asInCertificate(evidence: CsrEvidence): CertificateEvidence {
  if (evidence.version === 2) return { kind: 'versioned', attestation: evidence.attestation };
  return { kind: 'legacy-tdx', quote: evidence.quote, eventLog: Buffer.from(evidence.eventLog).toString('utf8') };
}

/**
 * A bound connection gets certificates only for its own machine: evidence in a request is not fresh, and could be
 * another machine's.
 */
export function assertOfMachine(verified: VerifiedAttestation, boundMachine: VerifiedAttestation | null): void {
  const difference = boundMachine && machineDifference(verified, boundMachine, 'boot-time');
  if (difference === null) return;
  throw new AppraisalError(
    'SESSION_OTHER_MACHINE',
    `the evidence in the request is of another machine than that the session is bound to: they differ in ${difference.fact}`,
  );
}

/**
 * The identity written into the certificate: run-time view (notes/attestation.md section 5). It is read as admission read
 * it, because the host's VM configuration can be read in more ways than were judged. The evidence's own claim of an image
 * is used only when no image was judged, which needs image verification switched off; the existing KMS does the same.
 * @param vmConfig that of the request, or ""
 */
function certificateAppInfo(verified: VerifiedAttestation, vmConfig: string): AppInfo {
  const admitted = appInfo(verified, { view: 'runtime', config: vmConfig });
  if (admitted.osImageHash.length > 0) return admitted;
  const { osImageHash, mrSystem } = unverifiedAppInfo({ ...verified.attestation, wire: 'v1' }, { view: 'runtime' });
  return { ...admitted, osImageHash, mrSystem };
}

/** The requested validity, limited to the default end, at which the CA ends too: there is no revocation. */
function requestedValidity({ notBefore, notAfter }: CsrConfig, longest: Validity, now: number): Validity {
  const validity = {
    notBefore: notBefore === null ? longest.notBefore : unixSeconds('not_before', notBefore),
    notAfter: notAfter === null ? longest.notAfter : Math.min(unixSeconds('not_after', notAfter), longest.notAfter),
  };
  if (validity.notAfter <= now) throw invalidArgument('not_after has passed');
  if (validity.notBefore >= validity.notAfter)
    throw invalidArgument('not_before must be earlier than the end of the certificate');
  return validity;
}

function unixSeconds(field: string, value: bigint): number {
  if (value > LAST_SECOND) throw invalidArgument(`${field} must be at most ${LAST_SECOND} (the end of the year 9999)`);
  return Number(value);
}

function recordOf({ config, spki }: Csr, validity: Validity, { appId, instanceId }: BootInfo): IssuedCertificate {
  return {
    appId,
    instanceId,
    subject: config.subject,
    names: config.subjectAltNames,
    usages: [
      ...(config.serverAuth ? (['serverAuth'] as const) : []),
      ...(config.clientAuth ? (['clientAuth'] as const) : []),
    ],
    publicKey: hex(sha256(spki)),
    serial: hex(serialNumber(spki)),
    validity,
  };
}
