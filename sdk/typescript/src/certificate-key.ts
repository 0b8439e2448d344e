// Finds the key in a certificate file. Node's X509Certificate would encode the key anew, and may so change its bytes.
import { createHash } from 'node:crypto';

interface Element {
  readonly tag: number;
  readonly whole: Uint8Array;
  readonly content: Uint8Array;
}

const [BOOLEAN, SEQUENCE, VERSION, EXTENSIONS] = [0x01, 0x30, 0xa0, 0xa3];
const [BASIC_CONSTRAINTS, SUBJECT_ALT_NAME] = ['0603551d13', '0603551d11'];
/** The serial number, the algorithm, the issuer, the validity and the subject come first. */
const SPKI_PLACE = 5;
const MAX_LENGTH_BYTES = 3;
const MAX_ELEMENTS = 256;

/**
 * The SHA-256 of the SPKI of the first certificate, in hex.
 * @param file PEM or DER
 * @returns null without a whole certificate, and for that of a CA which has no subject alternative name
 */
export function certificateKey(file: Uint8Array): string | null {
  const certificate = elementAt(firstCertificate(file));
  const [signed] = elementsOf(certificate);
  const all = elementsOf(signed);
  const fields = all[0]?.tag === VERSION ? all.slice(1) : all;
  const spki = fields[SPKI_PLACE];
  if (certificate?.tag !== SEQUENCE || spki?.tag !== SEQUENCE) return null;
  const extensions = elementsOf(elementsOf(fields.find(({ tag }) => tag === EXTENSIONS))[0]).map(elementsOf);
  const valueOf = (id: string): Element | undefined =>
    extensions.find(([name]) => name && Buffer.from(name.whole).toString('hex') === id)?.at(-1);
  const [flag] = elementsOf(elementsOf(valueOf(BASIC_CONSTRAINTS))[0]);
  const isCa = flag?.tag === BOOLEAN && flag.content.some((byte) => byte !== 0);
  if (isCa && valueOf(SUBJECT_ALT_NAME) === undefined) return null;
  return createHash('sha256').update(spki.whole).digest('hex');
}

function firstCertificate(file: Uint8Array): Uint8Array {
  // No text begins so. The DER of an attested certificate has the PEM of other certificates inside.
  if (file[0] === SEQUENCE && (file[1] ?? 0) > 0x80) return file;
  const text = Buffer.from(file).toString('latin1');
  const [, body = '', end] = /-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----([^-]*)(-----END )?/.exec(text) ?? [];
  return Buffer.from(end === undefined ? '' : body, 'base64');
}

/** The element at the start of the bytes, if all of it is there. */
function elementAt(bytes: Uint8Array): Element | undefined {
  const [tag, first] = bytes;
  if (tag === undefined || first === undefined || first === 0x80 || first > 0x80 + MAX_LENGTH_BYTES) return undefined;
  const start = first < 0x80 ? 2 : 2 + first - 0x80;
  const end = start + (first < 0x80 ? first : bytes.subarray(2, start).reduce((sum, byte) => sum * 256 + byte, 0));
  return end > bytes.length ? undefined : { tag, whole: bytes.subarray(0, end), content: bytes.subarray(start, end) };
}

/** None unless elements fill the content exactly. */
function elementsOf(parent: Element | undefined): Element[] {
  const elements: Element[] = [];
  for (let rest = parent?.content ?? new Uint8Array(); rest.length > 0;) {
    const element = elementAt(rest);
    if (element === undefined || elements.push(element) > MAX_ELEMENTS) return [];
    rest = rest.subarray(element.whole.length);
  }
  return elements;
}
