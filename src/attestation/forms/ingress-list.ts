// `sha256sum.txt` of upstream's dstack-ingress. The hardware signs its plain SHA-256, without a tag.
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';

export const MAX_LIST_BYTES = 64 * 1024;
/** A name is that of a file in the same folder: it has no slash, percent sign or colon, and no dot in front. */
const LINE = /^([\da-f]{64}) {2}([\w*][\w.*-]{0,254})$/;
/** `cert.pem` in the first versions, and later one `cert-<domain>.pem` for each domain, such as `*.example.com`. */
const CERTIFICATE = /^cert(-.+)?\.pem$/;

export interface ListedFile {
  readonly name: string;
  /** SHA-256, hex. */
  readonly hash: string;
}

/**
 * The certificate files of a list. Every byte must belong to a line as `sha256sum` writes it. Otherwise a stranger could pass
 * off as a list what a machine hashes for another purpose, such as a tag and bytes of their choice.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function certificatesInList(list: Uint8Array): readonly ListedFile[] {
  if (list.length > MAX_LIST_BYTES) throw unreadable(`has more than ${MAX_LIST_BYTES} bytes`);
  const lines = Buffer.from(list).toString('latin1').split('\n');
  if (lines.pop() !== '') throw unreadable('does not end with a line break');
  const files = lines.map((line, at) => {
    const [, hash, name] = LINE.exec(line) ?? [];
    if (hash === undefined || name === undefined) throw unreadable(`has no hash and file name in line ${at + 1}`);
    return { name, hash };
  });
  const certificates = files.filter(({ name }) => CERTIFICATE.test(name));
  if (certificates.length === 0) throw unreadable('names no certificate');
  return certificates;
}

const unreadable = (reason: string): Error => new VerifyInputError('INPUT_UNREADABLE', `sha256sum.txt ${reason}`);
