import { hardwareId, type SnpProduct } from '../../attestation/sev-snp/product.ts';
import type { Endorsement } from '../../attestation/sev-snp/certificates.ts';
import { integer, tlv } from '../../lib/encoding/der-write.ts';
import { crlDistributionPoint, type ExtensionToWrite } from '../../lib/x509/standard-extensions.ts';
import {
  type CrlWindow,
  developmentCertificate,
  type DevelopmentAuthority,
  developmentCrl,
} from '../development-certificate.ts';
import { seededKey, type SeededKey } from '../seeded-keys.ts';
import { developmentChipId, SNP_LEVELS } from './snp-machine.ts';

/** Stand-ins for the certificates and keys AMD holds for one machine. All are P-384; AMD's own authorities use RSA. */
export interface DevelopmentSnpPki {
  readonly product: SnpProduct;
  readonly endorsement: Endorsement;
  /** ARK: self-signed root CA, DER. */
  readonly root: Uint8Array;
  /** ASK, or ASVK above a VLEK, DER. */
  readonly intermediate: Uint8Array;
  /** VCEK or VLEK, DER. */
  readonly leaf: Uint8Array;
  readonly leafKey: SeededKey;
  /** 64 bytes. */
  readonly chipId: Uint8Array;
}

export interface SnpPkiOptions {
  readonly product?: SnpProduct;
  /** By default the chip's own key (VCEK); the other is that of a cloud provider (VLEK). */
  readonly endorsement?: Endorsement;
}

/** Default product line of development machines. */
export const DEFAULT_PRODUCT: SnpProduct = 'Genoa';

/** A name that never resolves (RFC 6761 section 6.4). */
export const DEVELOPMENT_KDS = 'http://kds.development.invalid';

/** AMD's arc (AMD 57230, table "VCEK Certificate Extensions"). */
const ARC = '1.3.6.1.4.1.3704.1';
const TAG_IA5_STRING = 0x16;

/**
 * The SEV-SNP PKI of a seed and a product line: byte-identical in every process.
 * @throws TypeError unless `seed` is 32 bytes
 */
export function createDevelopmentSnpPki(
  seed: Uint8Array,
  { product = DEFAULT_PRODUCT, endorsement = 'vcek' }: SnpPkiOptions = {},
): DevelopmentSnpPki {
  const label = `${endorsement}:${product}`;
  const ark = authority(seed, product);
  const between: DevelopmentAuthority = {
    commonName: `Development SEV-${endorsement === 'vlek' ? 'VLEK-' : ''}${product}`,
    key: seededKey(seed, 'p384', `snp-above-${label}`),
  };
  const leafKey = seededKey(seed, 'p384', `snp-${label}`);
  const chipId = developmentChipId(seed, product);
  const extensions =
    endorsement === 'vcek'
      ? [...levels(product, `${product}-B1`), extension('4', hardwareId(product, chipId))]
      : [...levels(product, product), extension('5', ia5('development'))];
  const listed = crlDistributionPoint(`${DEVELOPMENT_KDS}/${endorsement}/v1/${product}/crl`);
  return {
    product,
    endorsement,
    root: developmentSnpRoot(seed, product),
    intermediate: developmentCertificate({ ...between, serial: 1, isCa: true, extensions: [listed] }, ark),
    // All VCEK and VLEK certificates of AMD have the serial number 0.
    leaf: developmentCertificate(
      { commonName: `Development SEV-${endorsement.toUpperCase()}`, key: leafKey, serial: 0, isCa: false, extensions },
      between,
    ),
    leafKey,
    chipId,
  };
}

/**
 * The root (ARK) of one product line, DER.
 * @throws TypeError unless `seed` is 32 bytes
 */
export function developmentSnpRoot(seed: Uint8Array, product: SnpProduct): Uint8Array {
  const ark = authority(seed, product);
  return developmentCertificate({ ...ark, serial: 1, isCa: true }, ark);
}

/** The revocation list of that root, DER. It revokes nothing. */
export function developmentSnpCrl(seed: Uint8Array, product: SnpProduct, window: CrlWindow): Uint8Array {
  return developmentCrl(authority(seed, product), [], window);
}

function authority(seed: Uint8Array, product: SnpProduct): DevelopmentAuthority {
  return { commonName: `Development ARK-${product}`, key: seededKey(seed, 'p384', `snp-ark:${product}`) };
}

/** Structure version, product and security patch levels, from which the key is derived. */
function levels(product: SnpProduct, productName: string): ExtensionToWrite[] {
  const { fmc, bootLoader, tee, snp, microcode } = SNP_LEVELS;
  const numbered: readonly (readonly [string, number])[] = [
    ['3.1', bootLoader],
    ['3.2', tee],
    ['3.3', snp],
    ['3.8', microcode],
    ...(product === 'Turin' ? [['3.9', fmc] as const] : []),
  ];
  return [
    extension('1', integer(0)),
    extension('2', ia5(productName)),
    ...numbered.map(([suffix, level]) => extension(suffix, integer(level))),
  ];
}

function extension(suffix: string, value: Uint8Array): ExtensionToWrite {
  return { oid: `${ARC}.${suffix}`, critical: false, value };
}

function ia5(text: string): Uint8Array {
  return tlv(TAG_IA5_STRING, Buffer.from(text, 'latin1'));
}
