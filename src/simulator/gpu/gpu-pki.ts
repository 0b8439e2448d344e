import type { GpuRoots } from '../../attestation/roots/nvidia-roots.ts';
import { integer, octetString, oid, sequence } from '../../lib/encoding/der-write.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import type { StatusRequest } from '../../lib/x509/ocsp-request.ts';
import type { ExtensionToWrite } from '../../lib/x509/standard-extensions.ts';
import { developmentCertificate } from '../development-certificate.ts';
import { seededBytes, type SeededKey, seededKey } from '../seeded-keys.ts';

/** A certificate whose issuer answers questions about its revocation. */
export interface IssuedCertificate extends StatusRequest {
  readonly issuerKey: SeededKey;
}

/** A chain of certificates, leaf first, root last, and the key of the leaf. */
export interface DevelopmentChain {
  readonly certificates: readonly Uint8Array[];
  readonly key: SeededKey;
  /** All but the root. */
  readonly issued: readonly IssuedCertificate[];
}

export interface Link {
  readonly commonName: string;
  readonly label: string;
  readonly serial: Uint8Array;
  readonly fwid?: Uint8Array;
}

const FWID_LENGTH = 48;
const COMPOSITE_DEVICE_ID = '2.23.133.5.4.1';
const SHA384 = '2.16.840.1.101.3.4.2.2';

/** The authorities above every boot ROM. */
export const GPU_ISSUERS: readonly Link[] = [
  { commonName: 'Development GPU Provisioner', label: 'gpu-provisioner', serial: Uint8Array.of(3) },
  { commonName: 'Development GPU Identity', label: 'gpu-identity', serial: Uint8Array.of(2) },
  { commonName: 'Development GPU Device Identity CA', label: 'gpu-root', serial: Uint8Array.of(1) },
];

/** Digest of the firmware that holds the keys of all development GPUs. */
export function developmentFwid(seed: Uint8Array): Uint8Array {
  return seededBytes(seed, 'gpu-fwid', FWID_LENGTH);
}

/** Certificates of GPU `index`, like those of an H100: device, boot ROM, provisioner, identity of the chip, root. */
export function developmentGpuChain(seed: Uint8Array, index: number): DevelopmentChain {
  // Real serial numbers of boot ROMs are 41 and the device's identifier on its links.
  const bootRom = Uint8Array.of(0x41, ...seededBytes(seed, `gpu-${index}-pdi`, 8));
  const device = Uint8Array.of(0x41, ...seededBytes(seed, `gpu-${index}-ueid`, 19));
  return developmentChain(seed, [
    { commonName: 'GH100 A01 GSP FMC LF', label: `gpu-${index}`, serial: device, fwid: developmentFwid(seed) },
    { commonName: 'GH100 A01 GSP BROM', label: `gpu-${index}-brom`, serial: bootRom },
    ...GPU_ISSUERS,
  ]);
}

/** Certificates of the signer of reference measurements. */
export function developmentReferenceChain(seed: Uint8Array): DevelopmentChain {
  return developmentChain(seed, [
    { commonName: 'Development RIM Signer', label: 'rim-signer', serial: Uint8Array.of(4) },
    { commonName: 'Development RIM L3', label: 'rim-l3', serial: Uint8Array.of(3) },
    { commonName: 'Development RIM CA', label: 'rim-ca', serial: Uint8Array.of(2) },
    { commonName: 'Development RIM Root CA', label: 'rim-root', serial: Uint8Array.of(1) },
  ]);
}

/** The trust anchors a verifier has to be given. */
export function developmentGpuRoots(seed: Uint8Array): GpuRoots {
  const rootOf = ({ certificates }: DevelopmentChain): Uint8Array => certificates.at(-1) ?? new Uint8Array();
  return { device: rootOf(developmentGpuChain(seed, 0)), reference: rootOf(developmentReferenceChain(seed)) };
}

export function developmentChain(seed: Uint8Array, links: readonly Link[]): DevelopmentChain {
  const authorities = links.map(({ commonName, label }) => ({ commonName, key: seededKey(seed, 'p384', label) }));
  const at = (i: number): (typeof authorities)[number] => {
    const authority = authorities[Math.min(i, authorities.length - 1)];
    if (authority === undefined) throw new TypeError('a chain has certificates');
    return authority;
  };
  const certificates = links.map(({ serial, fwid }, i) => {
    const extensions = fwid === undefined ? [] : [compositeDeviceId(at(i + 1).key, fwid)];
    return developmentCertificate({ ...at(i), serial, isCa: i > 0, extensions }, at(i + 1));
  });
  const parsed = certificates.map(parseCertificate);
  const issued = parsed.slice(0, -1).map((certificate, i) => {
    const issuer = parsed[i + 1] ?? certificate;
    return { certificate, issuer, issuerKey: at(i + 1).key };
  });
  return { certificates, key: at(0).key, issued };
}

/** Says which firmware a device's key is for (notes/gpu-evidence.md section 3.3). */
function compositeDeviceId({ spki }: SeededKey, fwid: Uint8Array): ExtensionToWrite {
  const value = sequence(integer(1), spki, sequence(oid(SHA384), octetString(fwid)));
  return { oid: COMPOSITE_DEVICE_ID, critical: false, value };
}
