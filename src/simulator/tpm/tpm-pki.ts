import { createPublicKey, type KeyObject } from 'node:crypto';
import { DEVELOPMENT_VTPM_CA, GCE_INSTANCE_INFO_OID } from '../../attestation/tpm/gcp-project.ts';
import { boolean, contextConstructed, integer, sequence, utf8String } from '../../lib/encoding/der-write.ts';
import {
  caIssuers,
  crlDistributionPoint,
  extendedKeyUsage,
  type ExtensionToWrite,
} from '../../lib/x509/standard-extensions.ts';
import {
  type CrlWindow,
  type DevelopmentAuthority,
  developmentCertificate,
  developmentCrl,
} from '../development-certificate.ts';
import { type SeededKey, seededKey } from '../seeded-keys.ts';

/** A TPM key that signs quotes. */
type AttestationKey = Pick<SeededKey, 'privateKey' | 'spki'>;

/** Stand-ins for the certificates and keys Google holds for one vTPM; P-256. */
export interface DevelopmentTpmPki {
  /** Self-signed root CA, DER. */
  readonly root: Uint8Array;
  /** Certificate of the attestation key, DER; names the URLs of its issuer's certificate and revocation list. */
  readonly akCert: Uint8Array;
  readonly akKey: AttestationKey;
  /** Answers of the URLs inside the certificates, DER by URL. */
  readonly published: ReadonlyMap<string, Uint8Array>;
}

export interface TpmPkiOptions {
  /** The certificate that its issuer's revocation list names. */
  readonly revoked?: 'intermediate' | 'ak' | null;
  /** Validity of the revocation lists; by default that of the certificates. */
  readonly crlWindow?: CrlWindow;
  /** Private key of the vTPM, P-256 or RSA; null for that of the seed. */
  readonly attestationKey?: KeyObject | null;
  /**
   * Base URL of certificates and revocation lists, without a slash at the end. It is part of the certificates, so
   * another URL gives another root.
   */
  readonly base?: string | undefined;
  /** The project number in the attestation key's certificate, in decimal; null for a certificate without one. */
  readonly gcpProject?: string | null | undefined;
}

/** The Google Cloud project of simulated machines. */
export const DEVELOPMENT_GCP_PROJECT = '123456789012';

/** Serial numbers of the certificates. */
const SERIALS = { root: 1, intermediate: 2, ak: 3 } as const;

/** A name that never resolves (RFC 6761 section 6.4): the answers are passed on directly, not fetched. */
const BASE = 'http://vtpm.development.invalid';

/** Extended key usage of vTPM keys: tcg-kp-EKCertificate (notes/attestation.md section 8). */
const EKU_VTPM = '2.23.133.8.1';

/**
 * The vTPM PKI of a seed: byte-identical in every process, given the same options.
 * @throws TypeError unless `seed` is 32 bytes
 */
export function createDevelopmentTpmPki(seed: Uint8Array, options: TpmPkiOptions = {}): DevelopmentTpmPki {
  const {
    revoked = null,
    crlWindow,
    attestationKey = null,
    base = BASE,
    gcpProject = DEVELOPMENT_GCP_PROJECT,
  } = options;
  const urls = {
    rootCert: `${base}/aia/root.der`,
    intermediateCert: `${base}/aia/intermediate.der`,
    rootCrl: `${base}/crl/root.crl`,
    intermediateCrl: `${base}/crl/intermediate.crl`,
  };
  const akKey = attestationKey === null ? seededKey(seed, 'p256', 'tpm-ak') : withSpki(attestationKey);
  const root: DevelopmentAuthority = {
    commonName: 'Development vTPM Root CA',
    key: seededKey(seed, 'p256', 'tpm-root'),
  };
  const intermediate: DevelopmentAuthority = {
    commonName: DEVELOPMENT_VTPM_CA,
    key: seededKey(seed, 'p256', 'tpm-intermediate'),
  };
  const rootDer = developmentCertificate(
    { ...root, serial: SERIALS.root, isCa: true, extensions: [crlDistributionPoint(urls.rootCrl)] },
    root,
  );
  const ofRoot = [caIssuers(urls.rootCert), crlDistributionPoint(urls.rootCrl)];
  const ofIntermediate = [
    extendedKeyUsage([EKU_VTPM]),
    caIssuers(urls.intermediateCert),
    crlDistributionPoint(urls.intermediateCrl),
    ...(gcpProject === null ? [] : [instanceInfo(gcpProject)]),
  ];
  const intermediateDer = developmentCertificate(
    { ...intermediate, serial: SERIALS.intermediate, isCa: true, extensions: ofRoot },
    root,
  );
  const ak = { commonName: 'Development vTPM attestation key', key: akKey, serial: SERIALS.ak, isCa: false };
  return {
    root: rootDer,
    akCert: developmentCertificate({ ...ak, extensions: ofIntermediate }, intermediate),
    akKey,
    published: new Map([
      [urls.rootCert, rootDer],
      [urls.intermediateCert, intermediateDer],
      [urls.rootCrl, developmentCrl(root, revoked === 'intermediate' ? [SERIALS.intermediate] : [], crlWindow)],
      [urls.intermediateCrl, developmentCrl(intermediate, revoked === 'ak' ? [SERIALS.ak] : [], crlWindow)],
    ]),
  };
}

/** Zone, project number, project id, instance id, instance name and security properties, as in Google's certificates. */
export function instanceInfo(project: string): ExtensionToWrite {
  const number = Buffer.alloc(8);
  number.writeBigUInt64BE(BigInt(project));
  const value = sequence(
    utf8String('development-a'),
    integer(number),
    utf8String('development'),
    integer(1),
    utf8String('machine'),
    // The security version, and the mark of production.
    contextConstructed(0, sequence(contextConstructed(0, integer(0)), contextConstructed(1, boolean(true)))),
  );
  return { oid: GCE_INSTANCE_INFO_OID, critical: false, value };
}

function withSpki(privateKey: KeyObject): AttestationKey {
  return { privateKey, spki: new Uint8Array(createPublicKey(privateKey).export({ type: 'spki', format: 'der' })) };
}
