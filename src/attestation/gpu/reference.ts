import { parseXml, type XmlElement, XmlError } from '../../lib/encoding/xml.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import type { TimeWindow } from '../../lib/x509/time-window.ts';
import type { ChainOptions } from './chain.ts';
import { verifyReferenceSignature } from './reference-signature.ts';
import { attribute, elementsOf, integerAttribute, malformedReference, optionalAttribute } from './reference-xml.ts';

export const MAX_REFERENCE_LENGTH = 512 * 1024;

const IDENTITY = 'http://standards.iso.org/iso/19770/-2/2015/schema.xsd';
const SHA384 = 'http://www.w3.org/2001/04/xmlenc#sha384';
const OPAQUE = 'https://docs.nvidia.com/attestation/specs/latest/opaque-data.html';
const MAX_ALTERNATIVES = 32;
const MAX_INDEX = 63;
/** Records from this index on give the lowest security version of the opaque field that follows from it. */
const FIRST_SECURITY_VERSION = 4096;

/** What firmware of one version measures, as NVIDIA published it. */
export interface ReferenceContent {
  readonly product: string;
  readonly edition: string;
  readonly version: string;
  /** The values allowed, SHA-384 in hex, by index. Only those that are to be compared. */
  readonly measurements: ReadonlyMap<number, readonly string[]>;
  /** Lowest value by id of the opaque field. */
  readonly securityVersions: ReadonlyMap<number, number>;
}

export interface VerifiedReference extends ReferenceContent {
  /** SHA-384 of the signed content, hex. */
  readonly digest: string;
  /** Of the signer, root last. */
  readonly certificates: readonly Certificate[];
  readonly windows: readonly TimeWindow[];
}

/**
 * Verifies a file of reference measurements (RIM, notes/gpu-evidence.md section 4) and reads it.
 * @throws VerificationError GPU_REFERENCE_MALFORMED, and those of `verifyReferenceSignature`
 */
export function verifyReference(file: Uint8Array, options: ChainOptions): VerifiedReference {
  const document = parseReferenceXml(file);
  const { signer, digest } = verifyReferenceSignature(document, options);
  return { ...readReference(document), digest, certificates: signer.certificates, windows: signer.windows };
}

/** Parses the file; verifies nothing. @throws VerificationError GPU_REFERENCE_MALFORMED */
export function parseReferenceXml(file: Uint8Array): XmlElement {
  if (file.length > MAX_REFERENCE_LENGTH)
    throw malformedReference(`${file.length} bytes, at most ${MAX_REFERENCE_LENGTH}`);
  try {
    return parseXml(file);
  } catch (cause) {
    if (cause instanceof XmlError) throw malformedReference('no strict XML', cause);
    throw cause;
  }
}

/** Reads the content; verifies nothing. @throws VerificationError GPU_REFERENCE_MALFORMED */
export function readReference(document: XmlElement): ReferenceContent {
  if (document.local !== 'SoftwareIdentity' || document.namespace !== IDENTITY)
    throw malformedReference('another root element');
  const meta = only(document, 'Meta');
  const measurements = new Map<number, readonly string[]>();
  const securityVersions = new Map<number, number>();
  const seen = new Set<number>();
  for (const resource of elementsOf(only(document, 'Payload'))) {
    if (resource.local !== 'Resource' || resource.namespace !== IDENTITY)
      throw malformedReference(`a ${resource.local} in its payload`);
    const index = integerAttribute(resource, 'index', 0xffff);
    if (seen.has(index)) throw malformedReference(`the index ${index} twice`);
    seen.add(index);
    if (!isActive(resource)) continue;
    if (index >= FIRST_SECURITY_VERSION)
      securityVersions.set(index - FIRST_SECURITY_VERSION, integerAttribute(resource, 'minSvn', 0xffff, OPAQUE));
    else if (index > MAX_INDEX) throw malformedReference(`the index ${index}, above ${MAX_INDEX}`);
    else measurements.set(index, valuesOf(resource));
  }
  return {
    product: attribute(meta, 'product'),
    edition: attribute(meta, 'edition'),
    version: attribute(meta, 'colloquialVersion'),
    measurements,
    securityVersions,
  };
}

function only(document: XmlElement, name: string): XmlElement {
  const found = elementsOf(document).filter(({ local, namespace }) => local === name && namespace === IDENTITY);
  const [element] = found;
  if (element === undefined || found.length > 1) throw malformedReference(`not exactly one ${name}`);
  return element;
}

/** A record without the attribute counts. */
function isActive(resource: XmlElement): boolean {
  const active = optionalAttribute(resource, 'active') ?? 'True';
  if (active !== 'True' && active !== 'False') throw malformedReference('a record neither active nor not');
  return active === 'True';
}

function valuesOf(resource: XmlElement): readonly string[] {
  if (attribute(resource, 'type') !== 'Measurement') throw malformedReference('a record of another type');
  if (attribute(resource, 'size') !== '48') throw malformedReference('a value that is not SHA-384');
  const count = integerAttribute(resource, 'alternatives', MAX_ALTERNATIVES);
  if (count === 0) throw malformedReference('a record without a value');
  return Array.from({ length: count }, (_, i) => {
    const value = attribute(resource, `Hash${i}`, SHA384).toLowerCase();
    if (!/^[\da-f]{96}$/.test(value)) throw malformedReference('a value that is not SHA-384');
    return value;
  });
}
