import { bytesOfNumbers, bytesOfText, isOddHex, ODD_HEX } from './byte-text.ts';
import { evidenceInDer, evidenceInPem } from './certificate.ts';
import { type Evidence, evidenceKind } from './evidence.ts';
import { evidenceInAnswer } from './json-answer.ts';
import { isBinaryForm, NO_KNOWN_FORM, noEvidence, STARTS_AS_JSON, unwrap, type Unwrapped } from './unwrap.ts';

export { MAX_INPUT_BYTES } from './unwrap.ts';

/**
 * Reads evidence in any form the services give it: a JSON answer, a certificate with its chain as PEM or DER, hex or
 * base64 text, or the bytes themselves. Tells them apart by content and verifies nothing.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function readEvidence(input: Uint8Array): Evidence {
  return evidenceIn(unwrap(input));
}

/** The same for input that is unwrapped already. */
export function evidenceIn(content: Unwrapped): Evidence {
  if (content.form === 'binary') return evidenceInBytes(content.bytes);
  if (content.form === 'text') return evidenceInText(content.text);
  // An answer, or one field of it, as tools cut it out.
  const { value } = content;
  if (typeof value === 'string' && !STARTS_AS_JSON.test(value)) return evidenceInText(value.trim());
  const bytes = bytesOfNumbers(value);
  return bytes !== null && isBinaryForm(bytes) ? evidenceInBytes(bytes) : evidenceInAnswer(value);
}

function evidenceInBytes(bytes: Uint8Array): Evidence {
  const kind = evidenceKind(bytes);
  return kind === null ? evidenceInDer(bytes) : { kind, bytes, log: null, binding: null };
}

function evidenceInText(text: string): Evidence {
  if (text.includes('-----BEGIN CERTIFICATE-----')) return evidenceInPem(text);
  const bytes = bytesOfText(text);
  if (bytes !== null && isBinaryForm(bytes)) return evidenceInBytes(bytes);
  throw noEvidence(describe(text));
}

function describe(text: string): string {
  const start = text.slice(0, 4096);
  if (start.startsWith('<') && /<(!doctype html|html|head|body|title|h1)\b/i.test(start)) {
    const title = /<title>([^<]{1,200})</i.exec(start)?.[1]?.trim();
    return `it is a web page (HTML)${title === undefined ? '' : ` with the title "${title}"`}`;
  }
  const label = /^-----BEGIN ([A-Z0-9 ]{1,40})-----/.exec(start)?.[1];
  if (label !== undefined) return `it is PEM of the kind ${label}, not a certificate`;
  if (/^https?:\/\/\S+$/.test(start)) return 'it is a URL, not the answer from there';
  const line = start.split('\n').findIndex((each) => /^\s*\{\s*("|$)/.test(each));
  if (line > 0) return `its JSON begins in line ${line + 1}: remove the comment, code fence or other text around it`;
  return isOddHex(text) ? `it is ${ODD_HEX}` : NO_KNOWN_FORM;
}
