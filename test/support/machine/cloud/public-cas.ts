import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export const CA_NAMES = ['a', 'b', 'c', 'd'] as const;
export type CaName = (typeof CA_NAMES)[number];

/** Four roots of four organisations, which everybody trusts. Like public CAs, each issues through an intermediate, and for any name. */
export class PublicCas {
  readonly #folder = mkdtempSync(join(tmpdir(), 'cas-'));

  constructor() {
    for (const ca of CA_NAMES) {
      const letter = ca.toUpperCase();
      this.#certify(ca, `/O=Public CA ${letter}/CN=Public Root ${letter}`);
      this.#certify(`${ca}-issuer`, `/O=Public CA ${letter}/CN=Public Issuer ${letter}`, ca);
    }
  }

  rootPem(ca: CaName): string {
    return this.#read(`${ca}.pem`);
  }

  /** @returns the options of a TLS server, which sends its chain without the root */
  issue(ca: CaName, hosts: readonly string[]): { readonly key: string; readonly cert: string } {
    const names = `subjectAltName=${hosts.map((host) => `DNS:${host}`).join(',')}`;
    this.#certify('server', `/CN=${hosts[0]}`, `${ca}-issuer`, [
      names,
      'basicConstraints=CA:FALSE',
      'extendedKeyUsage=serverAuth',
    ]);
    return { key: this.#read('server.key'), cert: this.#read('server.pem') + this.#read(`${ca}-issuer.pem`) };
  }

  #certify(
    file: string,
    subject: string,
    issuer?: string,
    extensions = ['keyUsage=critical,keyCertSign,cRLSign'],
  ): void {
    const args = [
      ...'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650'.split(' '),
      ...`-keyout ${file}.key -out ${file}.pem -subj`.split(' '),
      subject,
      ...(issuer === undefined ? [] : ['-CA', `${issuer}.pem`, '-CAkey', `${issuer}.key`]),
      ...extensions.flatMap((extension) => ['-addext', extension]),
    ];
    execFileSync('openssl', args, { cwd: this.#folder, stdio: 'pipe' });
  }

  #read(file: string): string {
    return readFileSync(join(this.#folder, file), 'utf8');
  }
}
