import { DEFAULT_AMD_KDS_URL } from '../certificate-fetcher.ts';
import { claims } from '../event-log/boundary.ts';
import { VerifierCache } from '../evidence/verifier-cache.ts';
import type { Evidence } from '../forms/evidence.ts';
import { areVendorRoots, candidateRoots } from '../roots/given-roots.ts';
import { certificateCheck } from './certificate.ts';
import { checksOfUnverified, type Findings, isRefusal } from './check.ts';
import { type Confirmed, examine } from './examine.ts';
import { bindingCheck, expectedChecks } from './expected.ts';
import { judgeMachineGpus } from './gpus.ts';
import type { ExpectedGpus } from './options.ts';
import type { Request } from './request.ts';
import type { Check } from './verdict.ts';

/** Serves all verdicts of the library, the command and the page. */
const SHARED_CACHE = new VerifierCache('any');

/**
 * Verifies the evidence of one machine, and compares it with what is expected.
 * @param gpus evidence of GPUs that the machine must vouch for
 */
export async function judgeMachine(evidence: Evidence, request: Request, gpus: ExpectedGpus | null): Promise<Findings> {
  try {
    return await findingsOn(await verifyUnderAny(evidence, request), evidence, request, gpus);
  } catch (error) {
    if (!isRefusal(error)) throw error;
    return { checks: checksOfUnverified(error), details: {}, confirmed: null, simulated: false, gpus: [], claims: {} };
  }
}

interface Verified {
  readonly confirmed: Confirmed;
  readonly simulated: boolean;
}

/**
 * Verifies under the first anchor that accepts the evidence. When none does, throws the error of the most promising
 * one that the evidence leads to.
 */
async function verifyUnderAny(
  evidence: Evidence,
  { explicit, engine, now, sources, sevSnp }: Request,
): Promise<Verified> {
  const { anchors, verify } = examine(evidence);
  const { collateral, certificates, amdKdsUrl = DEFAULT_AMD_KDS_URL } = sources;
  const options = { now, collateral, certificates, amdKdsUrl, sevSnp, cache: engine?.cache ?? SHARED_CACHE };
  const errors: unknown[] = [];
  for (const roots of engine === null ? candidateRoots(anchors, explicit) : [engine.roots]) {
    try {
      return { confirmed: await verify({ ...options, roots }), simulated: !areVendorRoots(roots, anchors) };
    } catch (error) {
      errors.push(error);
    }
  }
  throw errors.find((error) => !(isRefusal(error) && error.code === 'ISSUER_UNKNOWN')) ?? errors[0];
}

async function findingsOn(
  { confirmed, simulated }: Verified,
  { binding, certificates = [] }: Evidence,
  request: Request,
  expectedGpus: ExpectedGpus | null,
): Promise<Findings> {
  const { policy, sevSnp, expected, images, now, composeFile } = request;
  const hasMinimum = confirmed.launch?.kind === 'sev-snp' && sevSnp.requirements !== null;
  const appraisal = confirmed.appraise(hasMinimum ? { ...policy, acceptedTcbStatuses: ['UpToDate'] } : policy);
  const bound = bindingCheck(binding, confirmed);
  const certificate = certificateCheck(certificates, now);
  const asExpected = await expectedChecks(expected, confirmed, {
    claims: appraisal.claims,
    images,
    composeFile,
    vouchesForGpus: expectedGpus !== null,
  });
  const ofMachine: readonly Check[] = [
    ...appraisal.claims,
    bound.refusal === null && certificate?.tier === 'contraindicated' ? { ...bound, ...certificate } : bound,
    ...asExpected.checks,
  ];
  const ofGpus = await judgeMachineGpus(expectedGpus, confirmed, request, ofMachine);
  return {
    checks: [
      ...ofMachine,
      ofGpus.check,
      ...revocationCheck(confirmed),
      ...diskCheck(confirmed),
      ...(certificate === null ? [] : [{ name: 'certificate', ...certificate } as const]),
    ],
    details: {},
    confirmed,
    imageBasis: asExpected.imageBasis,
    simulated: simulated || ofGpus.simulated,
    gpus: ofGpus.gpus,
    claims: confirmed.claims,
  };
}

/** On GCP, the host can switch encryption off without changing the image. Only this event, which older images lack, shows it. */
function diskCheck({ measuredEvents }: Confirmed): readonly Check[] {
  const name = 'storage-encrypted';
  const isOff = claims(measuredEvents, name).some((payload) => new TextDecoder().decode(payload) !== '1');
  return isOff ? [{ name, tier: 'warning', value: false, refusal: null }] : [];
}

/** Only SEV-SNP evidence has this claim: it is verified even when AMD's list is unavailable. */
function revocationCheck({ claims: { revocation } }: Confirmed): readonly Check[] {
  if (typeof revocation !== 'string') return [];
  return [
    { name: 'revocation', tier: revocation === 'not revoked' ? 'affirming' : 'none', value: revocation, refusal: null },
  ];
}
