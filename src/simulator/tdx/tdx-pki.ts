import { PCK_EXTENSION_OID } from '../../attestation/tdx/pck-extension.ts';
import { integer, octetString, oid, sequence, tlv } from '../../lib/encoding/der-write.ts';
import { TAG } from '../../lib/encoding/der.ts';
import { certificatePem } from '../../lib/x509/pem.ts';
import type { ExtensionToWrite } from '../../lib/x509/standard-extensions.ts';
import {
  type CrlWindow,
  type DevelopmentAuthority,
  developmentCertificate,
  developmentCrl,
} from '../development-certificate.ts';
import { seededBytes, seededKey, type SeededKey } from '../seeded-keys.ts';
import { DEVELOPMENT_MACHINE } from './tdx-machine.ts';

/** Stand-ins for the certificates and keys Intel holds for one machine. PEM chains end with the root. */
export interface DevelopmentTdxPki {
  /** Self-signed root CA, DER. */
  readonly root: Uint8Array;
  /** PCK leaf, PCK CA, root: the chain inside a quote. */
  readonly pckChainPem: string;
  /** PCK CA, root. */
  readonly pckCaChainPem: string;
  /** Signer of TCB info and QE identity, root. */
  readonly tcbSignerChainPem: string;
  /** Platform provisioning id, 16 bytes; the device id is its SHA-256. */
  readonly ppid: Uint8Array;
  readonly keys: {
    readonly root: SeededKey;
    readonly pckCa: SeededKey;
    readonly pck: SeededKey;
    readonly tcbSigner: SeededKey;
  };
}

type Processor = Readonly<Partial<Record<'fmspc' | 'ppid', Uint8Array>>>;

/** Serial numbers of the certificates. */
const SERIALS = { root: 1, 'pck-ca': 2, 'tcb-signer': 3, pck: 4 } as const;

export type RevocableCertificate = Exclude<keyof typeof SERIALS, 'root'>;

const ROOT_NAME = 'Development TDX Root CA';
/** Verifiers choose the revocation list by the word "Platform" in this name (notes/attestation.md section 6.2). */
const PCK_CA_NAME = 'Development TDX PCK Platform CA';

/** PKIs by seed: each machine of a development system asks for the same one, and it takes long to make. */
const made = new WeakMap<Uint8Array, DevelopmentTdxPki>();

/**
 * The TDX PKI of a seed: byte-identical in every process, so that a verifier can be given the root once.
 * @param other another processor, or one of another model, under the same root
 * @throws TypeError unless `seed` is 32 bytes
 */
export function createDevelopmentTdxPki(seed: Uint8Array, other?: Processor): DevelopmentTdxPki {
  if (other !== undefined) return makePki(seed, other);
  const pki = made.get(seed) ?? makePki(seed);
  made.set(seed, pki);
  return pki;
}

function makePki(seed: Uint8Array, { fmspc, ppid = developmentPpid(seed) }: Processor = {}): DevelopmentTdxPki {
  const keys = {
    root: seededKey(seed, 'p256', 'tdx-root'),
    pckCa: seededKey(seed, 'p256', 'tdx-pck-ca'),
    pck: seededKey(seed, 'p256', 'tdx-pck'),
    tcbSigner: seededKey(seed, 'p256', 'tdx-tcb-signer'),
  };
  const rootCa = { commonName: ROOT_NAME, key: keys.root, serial: SERIALS.root, isCa: true };
  const pckCa = { commonName: PCK_CA_NAME, key: keys.pckCa, serial: SERIALS['pck-ca'], isCa: true };
  const pck = {
    commonName: 'Development TDX PCK Certificate',
    key: keys.pck,
    serial: SERIALS.pck,
    isCa: false,
    extensions: [pckExtension(ppid, fmspc)],
  };
  const tcbSigner = {
    commonName: 'Development TDX TCB Signing',
    key: keys.tcbSigner,
    serial: SERIALS['tcb-signer'],
    isCa: false,
  };
  const root = developmentCertificate(rootCa, rootCa);
  const rootPem = certificatePem(root);
  const pckCaChainPem = certificatePem(developmentCertificate(pckCa, rootCa)) + rootPem;
  return {
    root,
    pckChainPem: certificatePem(developmentCertificate(pck, pckCa)) + pckCaChainPem,
    pckCaChainPem,
    tcbSignerChainPem: certificatePem(developmentCertificate(tcbSigner, rootCa)) + rootPem,
    ppid,
    keys,
  };
}

/** The root's revocation list, DER; names the PCK CA or the TCB signer if that is `revoked`. */
export function rootCaCrl(
  pki: DevelopmentTdxPki,
  revoked: RevocableCertificate | null,
  window?: CrlWindow,
): Uint8Array {
  const issuer: DevelopmentAuthority = { commonName: ROOT_NAME, key: pki.keys.root };
  return developmentCrl(issuer, revoked === null || revoked === 'pck' ? [] : [SERIALS[revoked]], window);
}

/** The PCK CA's revocation list, DER; names the PCK certificate if that is `revoked`. */
export function pckCrl(pki: DevelopmentTdxPki, revoked: RevocableCertificate | null, window?: CrlWindow): Uint8Array {
  const issuer: DevelopmentAuthority = { commonName: PCK_CA_NAME, key: pki.keys.pckCa };
  return developmentCrl(issuer, revoked === 'pck' ? [SERIALS.pck] : [], window);
}

/** Identifies the simulated TDX machine; its SHA-256 is the device id. */
export function developmentPpid(seed: Uint8Array): Uint8Array {
  return seededBytes(seed, 'tdx-ppid', 16);
}

/**
 * The SGX extension of the development machine's PCK certificate (Intel SGX PCK Certificate
 * specification, section 1.3.5; notes/attestation.md section 6.2).
 * @param ppid 16 bytes
 */
export function pckExtension(ppid: Uint8Array, fmspc: Uint8Array = DEVELOPMENT_MACHINE.fmspc): ExtensionToWrite {
  const { pceId, cpuSvn, pceSvn } = DEVELOPMENT_MACHINE;
  const components = Array.from(cpuSvn, (svn, i) => entry(`2.${i + 1}`, integer(svn)));
  const value = sequence(
    entry('1', octetString(ppid)),
    entry('2', sequence(...components, entry('2.17', integer(pceSvn)), entry('2.18', octetString(cpuSvn)))),
    entry('3', octetString(pceId)),
    entry('4', octetString(fmspc)),
    entry('5', tlv(TAG.enumerated, Uint8Array.of(1))), // scalable SGX, as on every TDX machine
  );
  return { oid: PCK_EXTENSION_OID, critical: false, value };
}

function entry(path: string, value: Uint8Array): Uint8Array {
  return sequence(oid(`${PCK_EXTENSION_OID}.${path}`), value);
}
