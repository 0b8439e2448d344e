import type { CertificateFetcher } from '../../../attestation/certificate-fetcher.ts';
import { SNP_PRODUCTS, type SnpProduct } from '../../../attestation/sev-snp/product.ts';
import { HttpClient } from '../../../http/client/client.ts';
import { addressOf, UnwantedStatus } from '../../../http/client/failures.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { WITHOUT_AMD_LIST } from '../../../kms/status/checks.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CollateralError } from '../../../lib/errors/collateral-error.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { parseCertificate } from '../../../lib/x509/certificate.ts';
import { CertificateCache } from '../../../verifier/collateral/certificate-cache.ts';
import { CollateralFile } from '../../../verifier/collateral/collateral-file.ts';
import { trustRoots } from '../../../verifier/config/trust.ts';
import { judgePublished } from '../../collateral/published.ts';
import { cachedSources } from './cache.ts';
import { type Outcome, PATIENCE_MS, type Trial, trial } from './trial.ts';

/** The revocation list of one product line. */
interface Lookup {
  readonly name: string;
  /** `absent`: the source says that it has none. */
  readonly result: 'current' | 'cached' | 'absent' | 'unusable';
  readonly cause?: unknown;
}

const clock = (): number => Date.now() / 1000;

/** Fetches and verifies AMD's revocation lists. Returns no trial if the KMS serves no SEV-SNP machines. */
export function tryAmdLists({ sevSnpKeyRelease, attestation }: KmsConfig): readonly Promise<Trial>[] {
  if (!sevSnpKeyRelease) return [];
  const { collateralFile, amdKdsUrl } = attestation;
  const tried = collateralFile ?? `GET ${addressOf(amdKdsUrl).replace(/\/+$/, '')}/<product>/crl`;
  return [
    trial('collateral', tried, async () => judge(await lookUpAll(attestation), !attestation.insecureSkipAmdRevocation)),
  ];
}

function judge(lookups: readonly Lookup[], isRequired: boolean): Outcome {
  const named = (...results: Lookup['result'][]): string =>
    lookups.flatMap(({ name, result }) => (results.includes(result) ? [name] : [])).join(', ');
  const [current, cached, absent] = [named('current'), named('cached'), named('absent')];
  const consequence = isRequired ? 'get no keys' : 'are served without that check';
  // A site's own service or file has the product lines of that site only, but it must have one.
  const failure = lookups.find(({ result }) => result === 'unusable' || (result === 'absent' && !current && !cached));
  if (failure !== undefined) {
    const says = `AMD's revocation list is missing for ${named('unusable', 'absent')}, so such SEV-SNP machines ${consequence}: ${messageChain(failure.cause)}`;
    return isRequired ? { status: 'failed', says: `${says}; ${WITHOUT_AMD_LIST}` } : { status: 'warning', says };
  }
  const parts = [
    current && `verifies for ${current}`,
    cached && `is not delivered for ${cached}, but the cache serves until it expires`,
    absent && `is missing for ${absent}, so such machines ${consequence}`,
    'chip certificates were not checked',
  ];
  return {
    status: cached || absent ? 'warning' : 'ok',
    says: `AMD's revocation list ${parts.filter(Boolean).join('; ')}`,
  };
}

async function lookUpAll(attestation: KmsConfig['attestation']): Promise<readonly Lookup[]> {
  const { collateralFile, amdKdsUrl, amdKdsUrls, rootCa } = attestation;
  const roots = trustRoots(rootCa, SILENT, true).sevSnp;
  const cache = await cachedSources(attestation);
  const vcek = amdKdsUrl.replace(/\/+$/, '');
  const bases = new Set([vcek, vcek.replace(/\/vcek\/v1$/, '/vlek/v1')]);
  const saysAbsent = (error: CollateralError): boolean =>
    collateralFile === null
      ? error.cause instanceof UnwantedStatus && error.cause.status === 404
      : error.code === 'COLLATERAL_UNAVAILABLE';

  async function lookUp(source: CertificateFetcher, product: SnpProduct, root: Uint8Array): Promise<Lookup> {
    let first: Lookup | undefined;
    for (const base of bases) {
      const [url, name] = [`${base}/${product}/crl`, base === vcek ? product : `${product} (VLEK)`];
      const cause = await problemOf(source, url, root);
      if (cause === null) return { name, result: 'current' };
      if (cache !== null && (await problemOf(cache.certificates, url, root)) === null)
        return { name, result: 'cached' };
      if (!saysAbsent(cause)) return { name, result: 'unusable', cause };
      first ??= { name, result: 'absent', cause };
    }
    return first ?? { name: product, result: 'absent' };
  }

  const http = new HttpClient();
  try {
    const source =
      collateralFile === null
        ? new CertificateCache({ hosts: [], amdKdsUrls, clock, http, requestMs: PATIENCE_MS })
        : new CollateralFile(collateralFile, SILENT).certificates;
    return await Promise.all(
      SNP_PRODUCTS.flatMap((product) => (roots[product] === null ? [] : [lookUp(source, product, roots[product])])),
    );
  } finally {
    await http.close();
  }
}

/** null for a current list that the root has signed. */
async function problemOf(source: CertificateFetcher, url: string, root: Uint8Array): Promise<CollateralError | null> {
  try {
    const answer = { url, kind: 'amd-crl', body: await source.fetch(url, 'amd-crl') } as const;
    return judgePublished([answer], { vtpm: [], amd: [parseCertificate(root)] }, clock())[0]?.refusal ?? null;
  } catch (error) {
    if (error instanceof CollateralError) return error;
    throw error;
  }
}
