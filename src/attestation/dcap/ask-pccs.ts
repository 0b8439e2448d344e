import type { CollateralRequest, QuoteCollateral } from '../collateral.ts';
import {
  assembleCollateral,
  assembleCommonParts,
  type CommonParts,
  isSuccess,
  type PccsAnswer,
  pccsBase,
  type PccsTargets,
  pccsTargets,
  rootCrlLocation,
} from './pccs-answers.ts';

/** A public service that answers like Intel's. */
export const DEFAULT_PCCS_URL = 'https://pccs.phala.network';

/** Where Intel publishes its root CRL. */
const INTEL_CRL_HOST = 'certificates.trustedservices.intel.com';

/**
 * One HTTP GET.
 * @throws for a status other than 2xx, unless `mayBeMissing`
 */
export type PccsGet = (url: string, options: { readonly mayBeMissing: boolean }) => Promise<PccsAnswer>;

/**
 * The four answers of one PCCS or of Intel, put together (notes/attestation.md section 6.6). Nothing is verified.
 * @param url as configured, with or without the API's path
 * @throws CollateralError COLLATERAL_ANSWER_INVALID, and what `get` throws
 */
export async function requestCollateral(
  url: string,
  wanted: CollateralRequest,
  get: PccsGet,
): Promise<QuoteCollateral> {
  const base = pccsBase(url);
  const targets = pccsTargets(wanted);
  const [pckCrl, tcbInfo, qeIdentity, servedRootCrl] = await Promise.all([
    get(base + targets.pckCrl, { mayBeMissing: false }),
    get(base + targets.tcbInfo, { mayBeMissing: false }),
    get(base + targets.qeIdentity, { mayBeMissing: false }),
    get(base + targets.rootCaCrl, { mayBeMissing: true }),
  ]);
  const rootCaCrl = await rootCrl(base + targets.rootCaCrl, servedRootCrl, qeIdentity, get);
  return assembleCollateral({ pckCrl, tcbInfo, qeIdentity, rootCaCrl });
}

/** The requests of every TDX server, apart from that for its TCB info. */
export const COMMON_TARGETS: Omit<PccsTargets, 'tcbInfo'> = pccsTargets({
  tee: 'tdx',
  fmspc: new Uint8Array(6),
  ca: 'platform',
});

/** As `requestCollateral`, to try a service without knowing a platform. */
export async function requestCommonParts(url: string, get: PccsGet): Promise<CommonParts> {
  const base = pccsBase(url);
  const qeIdentity = await get(base + COMMON_TARGETS.qeIdentity, { mayBeMissing: false });
  const pckCrl = await get(base + COMMON_TARGETS.pckCrl, { mayBeMissing: false });
  const served = await get(base + COMMON_TARGETS.rootCaCrl, { mayBeMissing: true });
  return assembleCommonParts({ qeIdentity, pckCrl, rootCaCrl: await rootCrl(base, served, qeIdentity, get) });
}

/** Intel's own service has no such path. There the certificates name the URL of the root CRL. */
async function rootCrl(url: string, served: PccsAnswer, qeIdentity: PccsAnswer, get: PccsGet): Promise<PccsAnswer> {
  if (isSuccess(served)) return served;
  const location = rootCrlLocation(qeIdentity);
  return location !== null && mayBeAsked(location, url) ? get(location, { mayBeMissing: false }) : served;
}

/** The URL comes from a certificate not yet verified, so it may only name Intel's host or the service that sent it. */
function mayBeAsked(location: string, service: string): boolean {
  if (!URL.canParse(location)) return false;
  const { protocol, hostname, username, password } = new URL(location);
  if (username !== '' || password !== '') return false;
  return (
    (protocol === 'https:' || protocol === 'http:') &&
    (hostname === INTEL_CRL_HOST || hostname === new URL(service).hostname)
  );
}
