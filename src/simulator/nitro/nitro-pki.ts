import { developmentCertificate } from '../development-certificate.ts';
import { seededKey, type SeededKey } from '../seeded-keys.ts';

/** Stand-ins for the certificates AWS issues for one enclave; P-384. */
export interface DevelopmentNitroPki {
  /** Self-signed root CA, DER. */
  readonly root: Uint8Array;
  /** Issued by the root, not a CA, DER. */
  readonly leaf: Uint8Array;
  readonly leafKey: SeededKey;
}

/**
 * The NSM PKI of a seed: byte-identical in every process.
 * @param enclave tells enclaves under one root apart
 * @throws TypeError unless `seed` is 32 bytes
 */
export function createDevelopmentNitroPki(seed: Uint8Array, enclave = ''): DevelopmentNitroPki {
  const leafKey = seededKey(seed, 'p384', `nsm-leaf${enclave}`);
  const rootCa = {
    commonName: 'Development Nitro Enclaves Root CA',
    key: seededKey(seed, 'p384', 'nsm-root'),
    serial: 1,
    isCa: true,
  };
  const leaf = { commonName: 'Development Nitro Enclave', key: leafKey, serial: 2, isCa: false };
  return { root: developmentCertificate(rootCa, rootCa), leaf: developmentCertificate(leaf, rootCa), leafKey };
}
