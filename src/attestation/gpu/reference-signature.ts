import { createHash } from 'node:crypto';
import { parseBase64 } from '../../lib/encoding/base64.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { XmlElement } from '../../lib/encoding/xml.ts';
import { canonicalXml } from '../../lib/encoding/xml-canonical.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { isP384Signature } from '../../lib/x509/p384-signature.ts';
import { type ChainOptions, type VerifiedChain, verifyChain } from './chain.ts';
import { attribute, elementsOf, malformedReference } from './reference-xml.ts';

const SIGNATURE = 'http://www.w3.org/2000/09/xmldsig#';
const CANONICAL = 'http://www.w3.org/2006/12/xml-c14n11';
const MORE = 'http://www.w3.org/2001/04/xmldsig-more#';
/** Canonicalization, signature, first and second transform, digest. */
const ALGORITHMS = [CANONICAL, `${MORE}ecdsa-sha384`, `${SIGNATURE}enveloped-signature`, CANONICAL, `${MORE}sha384`];
const CHAIN_LENGTH = 4;

export interface SignedReference {
  readonly signer: VerifiedChain;
  /** SHA-384 of the signed document, hex. */
  readonly digest: string;
}

/**
 * Verifies the one signature of a file of reference measurements, which covers everything in it but itself
 * (notes/gpu-evidence.md section 4.4). Any other form of an XML signature is refused.
 * @throws VerificationError GPU_REFERENCE_MALFORMED, GPU_REFERENCE_SIGNATURE_INVALID, GPU_REFERENCE_DIGEST_MISMATCH, and
 *   those of `verifyChain`
 */
export function verifyReferenceSignature(document: XmlElement, options: ChainOptions): SignedReference {
  const signatures = elementsOf(document).filter(
    ({ namespace, local }) => namespace === SIGNATURE && local === 'Signature',
  );
  const [signature] = signatures;
  if (signature === undefined || signatures.length > 1) throw malformedReference('not exactly one signature');
  const [info, value, keyInfo] = parts(signature, ['SignedInfo', 'SignatureValue', 'KeyInfo']);
  const expected = expectedDigest(info);
  const [data] = parts(keyInfo, ['X509Data']);
  const count = elementsOf(data).length;
  const certificates = parts(data, Array<string>(count).fill('X509Certificate')).map(base64Of);
  // The cheapest check comes first.
  const digest = createHash('sha384').update(canonicalXml(document, signature)).digest();
  if (!equalBytes(digest, expected))
    throw new VerificationError(
      'GPU_REFERENCE_DIGEST_MISMATCH',
      'reference measurements were changed after they were signed',
    );
  const signer = verifyChain(certificates, CHAIN_LENGTH, options);
  if (!isP384Signature(signer.leafKey, Buffer.from(canonicalXml(info), 'utf8'), base64Of(value)))
    throw new VerificationError(
      'GPU_REFERENCE_SIGNATURE_INVALID',
      'reference measurements are not signed by their signer',
    );
  return { signer, digest: hex(digest) };
}

/** The digest that the signature is about, after a check that all algorithms are those NVIDIA uses. */
function expectedDigest(info: XmlElement): Uint8Array {
  const [canonicalization, method, reference] = parts(info, ['CanonicalizationMethod', 'SignatureMethod', 'Reference']);
  const [transforms, digestMethod, digest] = parts(reference, ['Transforms', 'DigestMethod', 'DigestValue']);
  const [enveloped, canonical] = parts(transforms, ['Transform', 'Transform']);
  const algorithms = [canonicalization, method, enveloped, canonical, digestMethod].map((element) => {
    parts(element, []);
    return attribute(element, 'Algorithm');
  });
  if (attribute(reference, 'URI') !== '' || algorithms.some((algorithm, i) => algorithm !== ALGORITHMS[i]))
    throw malformedReference('a signature of another kind');
  return base64Of(digest);
}

/** The elements in `parent`, which must be those named, in their order. */
function parts<const N extends readonly string[]>(parent: XmlElement, names: N): { [I in keyof N]: XmlElement } {
  const found = elementsOf(parent);
  const isExpected = found.every(({ namespace, local }, i) => namespace === SIGNATURE && local === names[i]);
  if (found.length !== names.length || !isExpected) throw malformedReference(`a ${parent.local} with other parts`);
  return found as unknown as { [I in keyof N]: XmlElement };
}

/** Strict but for white space, so that no character can be changed unnoticed. */
function base64Of({ local, children }: XmlElement): Uint8Array {
  const [content = '', ...rest] = children;
  const bytes =
    typeof content === 'string' && rest.length === 0 ? parseBase64(content.replaceAll(/[ \t\n]/g, '')) : null;
  if (bytes === null) throw malformedReference(`${local} is not base64`);
  return bytes;
}
