import { buildCertificate, buildCrl } from '../lib/x509/build.ts';
import { keyIdentifier } from '../lib/x509/issue.ts';
import { subjectNameDer } from '../lib/x509/name.ts';
import { SIGNATURE_OID } from '../lib/x509/oids.ts';
import type { CertificateSigner } from '../lib/x509/signer.ts';
import {
  authorityKeyIdentifier,
  basicConstraints,
  crlNumber,
  type ExtensionToWrite,
  KEY_USAGE,
  keyUsage,
  subjectKeyIdentifier,
} from '../lib/x509/standard-extensions.ts';
import type { SeededKey } from './seeded-keys.ts';

// Fixed, so that every process with the same seed has the same certificates byte for byte.
const NOT_BEFORE = Date.UTC(2020, 0, 1) / 1000;
const NOT_AFTER = Date.UTC(2100, 0, 1) / 1000;

/** A name and the key that goes with it. */
export interface DevelopmentAuthority {
  readonly commonName: string;
  readonly key: SeededKey;
}

export interface DevelopmentCertificate {
  readonly commonName: string;
  /** SubjectPublicKeyInfo of the key, DER. */
  readonly key: Pick<SeededKey, 'spki'>;
  /** 0 to 255, or the bytes of a larger number; unique under its issuer. */
  readonly serial: number | Uint8Array;
  readonly isCa: boolean;
  readonly extensions?: readonly ExtensionToWrite[];
}

/** Validity of a revocation list, Unix seconds. */
export interface CrlWindow {
  readonly thisUpdate: number;
  readonly nextUpdate: number;
}

/** DER of a certificate valid 2020 to 2100, signed by `issuer` (itself, for a root). */
export function developmentCertificate(subject: DevelopmentCertificate, issuer: DevelopmentAuthority): Uint8Array {
  const usage = subject.isCa
    ? KEY_USAGE.digitalSignature | KEY_USAGE.keyCertSign | KEY_USAGE.crlSign
    : KEY_USAGE.digitalSignature;
  return buildCertificate({
    serial: typeof subject.serial === 'number' ? Uint8Array.of(subject.serial) : subject.serial,
    issuer: name(issuer),
    subject: name(subject),
    notBefore: NOT_BEFORE,
    notAfter: NOT_AFTER,
    spki: subject.key.spki,
    extensions: [
      authorityKeyIdentifier(keyIdentifier(issuer.key.spki)),
      subjectKeyIdentifier(keyIdentifier(subject.key.spki)),
      keyUsage(usage),
      basicConstraints(subject.isCa, null),
      ...(subject.extensions ?? []),
    ],
    signer: signer(issuer.key),
  });
}

/** DER of `issuer`'s revocation list of the given serials, valid 2020 to 2100 by default. */
export function developmentCrl(
  issuer: DevelopmentAuthority,
  revokedSerials: readonly number[],
  window: CrlWindow = { thisUpdate: NOT_BEFORE, nextUpdate: NOT_AFTER },
): Uint8Array {
  return buildCrl({
    issuer: name(issuer),
    ...window,
    revoked: revokedSerials.map((serial) => ({ serial: Uint8Array.of(serial), date: NOT_BEFORE })),
    extensions: [authorityKeyIdentifier(keyIdentifier(issuer.key.spki)), crlNumber(1)],
    signer: signer(issuer.key),
  });
}

function name({ commonName }: Pick<DevelopmentAuthority, 'commonName'>): Uint8Array {
  return subjectNameDer({ organization: 'dstack-node development, no hardware', commonName });
}

function signer(key: SeededKey): CertificateSigner {
  const algorithmOid = key.curve === 'p256' ? SIGNATURE_OID.ecdsaWithSha256 : SIGNATURE_OID.ecdsaWithSha384;
  return { algorithmOid, sign: (tbs) => key.sign(tbs, 'der') };
}
