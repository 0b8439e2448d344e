import { domainToASCII } from 'node:url';
import { hex } from '../../lib/encoding/hex.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { ipAddressBytes } from '../../lib/x509/ip-address.ts';
import type { CsrConfig } from '../../lib/x509/csr.ts';

const MAX_NAME = 253;
/** RFC 1123 section 2.1, and underscores: container names have them, and TLS libraries accept them. */
const LABEL = /^(?!-)[a-z0-9_-]{1,63}(?<!-)$/i;
const WILDCARD = '*.';
/** First octets of an IPv4 address written as an IPv6 one (RFC 4291 section 2.5.5.2). */
const MAPPED = '00000000000000000000ffff';

/**
 * The names of the KMS itself, which no application may have in a certificate. Existing clients accept any certificate
 * under the KMS root whose name fits (notes/kms.md section 10), and certificates of applications are under it too.
 */
export class ReservedNames {
  readonly #names: readonly string[];

  /** @param names host names and IP addresses */
  constructor(names: readonly string[]) {
    this.#names = names.filter((name) => canonical(name) !== '');
  }

  /**
   * Checks the names in a certificate request. The common name may be any text: only some old clients read it as a host
   * name.
   * @throws ServiceError INVALID_ARGUMENT
   */
  check({ subject, subjectAltNames }: Pick<CsrConfig, 'subject' | 'subjectAltNames'>): void {
    if (/\p{Cc}/u.test(subject)) throw invalidArgument('the subject contains a control character');
    if (subject.includes('*') && !isHostName(subject))
      throw invalidArgument('a subject with * must be a wildcard name, such as *.app.example.com');
    for (const name of subjectAltNames) {
      if (ipAddressBytes(name) === null && !isHostName(name))
        throw invalidArgument(
          `subject alternative name ${JSON.stringify(name)} is neither a host name nor an IP address`,
        );
    }
    for (const name of [subject, ...subjectAltNames]) {
      if (this.#names.some((own) => covers(name, own)))
        throw invalidArgument(`${JSON.stringify(name)} is a name of the KMS: no application is certified for it`);
    }
  }

  /**
   * The reserved names that name constraints in the issuing CA can exclude. Excluding a name also excludes all names
   * below it (RFC 5280 section 4.2.1.10), so a name is left out when the request has one below it, which is allowed.
   */
  toExclude({ subject, subjectAltNames }: Pick<CsrConfig, 'subject' | 'subjectAltNames'>): readonly string[] {
    const asked = [subject, ...subjectAltNames];
    return this.#names.filter((own) => !asked.some((name) => isBelow(name, own)));
  }
}

/** True when `name` is below `own`, or is a wildcard for such names. */
function isBelow(name: string, own: string): boolean {
  return `${name.startsWith(WILDCARD) ? '*.' : ''}${canonical(withoutWildcard(name))}`.endsWith(`.${canonical(own)}`);
}

/** A host name, or `*.` and one. A name ending in a number is refused: it would be read as an IPv4 address. */
function isHostName(text: string): boolean {
  const labels = withoutWildcard(text).split('.');
  return text.length <= MAX_NAME && labels.every((label) => LABEL.test(label)) && !/^\d+$/.test(labels.at(-1) ?? '');
}

/**
 * True when a client that connects to `own` accepts a certificate for `name`. A wildcard stands for one label (RFC 6125
 * section 6.4.3).
 */
function covers(name: string, own: string): boolean {
  const asked = canonical(withoutWildcard(name));
  return asked !== '' && asked === (name.startsWith(WILDCARD) ? domainOf(canonical(own)) : canonical(own));
}

/** The part after the first label; "" for a single label. */
function domainOf(host: string): string {
  return host.split('.').slice(1).join('.');
}

function withoutWildcard(name: string): string {
  return name.startsWith(WILDCARD) ? name.slice(WILDCARD.length) : name;
}

/** Normal form of a host: case, final dot, IDN or punycode, IPv4 address mapped into IPv6. "" when it is not a host. */
function canonical(name: string): string {
  const host = domainToASCII(name.trim()).replace(/\.$/, '');
  const address = ipAddressBytes(name.trim()) ?? ipAddressBytes(host);
  if (address === null) return host;
  const digits = hex(address);
  return digits.startsWith(MAPPED) ? digits.slice(MAPPED.length) : digits;
}
