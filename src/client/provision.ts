import { ConfigError } from '../lib/errors/config-error.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { parseCertificate } from '../lib/x509/certificate.ts';
import { parsePemChain } from '../lib/x509/pem.ts';
import type { AppKeys, KeyProvider } from './app-keys.ts';
import { firstToDeliver } from './first-to-deliver.ts';
import type { EpochOptions } from './key-epochs.ts';
import { clearestRefusal } from './kms-replicas.ts';
import { inLookupOrder, type KmsLookup } from './lookup-order.ts';

/** Port: one verified KMS, reached over RA-TLS. */
export interface KmsKeySource {
  getTempCaCert(): Promise<{ readonly tempCaCert: string; readonly tempCaKey: string }>;
  /** The keys an instance needs at boot (notes/kms.md section 13.1). */
  getAppKey(vmConfig: string, epochs?: EpochOptions): Promise<KmsAppKeys>;
}

/** The response of a KMS to an instance at boot. `caCert` is its root CA. */
export interface KmsAppKeys extends Omit<AppKeys, 'keyProvider' | 'epochsUnknown'> {
  readonly osImageHash: Uint8Array;
  /** The KMS gave these keys only to decrypt old data. */
  readonly isCompromised?: true;
}

export interface Provisioned {
  readonly keys: AppKeys;
  /** As verified by the KMS; null when the keys did not come from one. */
  readonly osImageHash: Uint8Array | null;
}

export interface ProvisionOptions {
  /** URLs without `/prpc`, tried in order; the first that delivers wins. */
  readonly kmsUrls: readonly string[];
  readonly connect: (url: string) => KmsKeySource;
  readonly vmConfig: string;
  /** Missing for the current one. */
  readonly appEpoch?: number | undefined;
  /** Called for every KMS that fails. */
  readonly onFailure: (url: string, error: unknown) => void;
  /** Lets the others go ahead of a KMS whose name is slow to resolve. */
  readonly lookUp?: KmsLookup | null;
}

/**
 * Keys from the first KMS that delivers them (notes/guest-agent.md section 13.1).
 * @throws ConfigError CONFIG_INVALID without URLs; when none delivers, the clearest refusal or else the first error
 */
export async function provisionFromKms({
  kmsUrls,
  connect,
  vmConfig,
  appEpoch,
  onFailure,
  lookUp = null,
}: ProvisionOptions): Promise<Provisioned> {
  if (kmsUrls.length === 0) throw new ConfigError('CONFIG_INVALID', 'No KMS URLs are set');
  const failures: unknown[] = [];
  const kmss = kmsUrls.map((url) => ({ url }));
  const provisioned = await firstToDeliver(inLookupOrder(kmss, lookUp), async ({ kms, unresolved }) => {
    try {
      if (unresolved !== null) throw unresolved;
      return await keysFrom(kms.url, connect(kms.url), vmConfig, { appEpoch });
    } catch (error) {
      failures.push(error);
      onFailure(kms.url, error);
      return null;
    }
  });
  if (provisioned !== null) return provisioned;
  throw clearestRefusal(failures.filter((error) => error instanceof KmsClientError)) ?? failures[0];
}

async function keysFrom(url: string, kms: KmsKeySource, vmConfig: string, epochs: EpochOptions): Promise<Provisioned> {
  const { osImageHash, isCompromised, ...given } = await kms.getAppKey(vmConfig, epochs);
  if (isCompromised) throw new KmsClientError('KMS_REFUSED', 'these keys have leaked, so no boot may use them');
  const { tempCaCert, tempCaKey } = await kms.getTempCaCert();
  const [root] = parsePemChain(given.caCert, 1);
  const provider: KeyProvider = {
    kind: 'kms',
    url: prpcUrl(url),
    pubkey: Uint8Array.from(parseCertificate(root ?? new Uint8Array()).spki),
    tmpCaKey: tempCaKey,
    tmpCaCert: tempCaCert,
  };
  return { keys: { ...given, keyProvider: provider }, osImageHash };
}

/** The URL of a KMS as keys files have it: with `/prpc`. */
export function prpcUrl(url: string): string {
  return `${url.replace(/(\/prpc)?\/*$/, '')}/prpc`;
}
