import { describe, expect, test } from 'vitest';
import {
  CertificateMemory,
  parseAnchor,
  REMEMBERED_CERTIFICATES,
  REMEMBERED_LISTS,
} from '../../src/attestation/certificate-memory.ts';
import { PKIX_OID } from '../../src/lib/x509/oids.ts';
import { verifyPath } from '../../src/lib/x509/path.ts';
import { certificate, crl, extension, testKey } from '../support/mini-ca.ts';

const root = certificate({ subject: 'root', key: testKey('root'), extensions: [extension.ca()] });
const ca = certificate({
  subject: 'ca',
  key: testKey('ca'),
  issuer: root,
  extensions: [extension.ca()],
  notAfter: 2_000_000_000,
});
const leaf = certificate({ subject: 'leaf', key: testKey('leaf'), issuer: ca });
const NOW = 1_800_000_000;

function verify(
  memory: CertificateMemory,
  changes: { readonly leaf?: Uint8Array; readonly root?: Uint8Array; readonly now?: number } = {},
): void {
  const { leaf: der = leaf.der, root: anchor = root.der, now = NOW } = changes;
  verifyPath({
    leaf: memory.parse(der),
    intermediates: [memory.parse(ca.der)],
    anchor: parseAnchor(anchor),
    now,
    extendedKeyUsage: PKIX_OID.serverAuth,
    revocation: null,
    memory,
  });
}
const code = (expected: string) => expect.objectContaining({ name: 'VerificationError', code: expected });

describe('remembered certificates', () => {
  test('are the same object once their signature was found good, and not before', () => {
    const memory = new CertificateMemory();
    expect(memory.parse(leaf.der)).not.toBe(memory.parse(leaf.der));
    verify(memory);
    expect(memory.parse(leaf.der)).toBe(memory.parse(leaf.der));
    expect(memory.parse(ca.der)).toBe(memory.parse(ca.der));
  });

  test('do not outlive their validity, nor vouch for another root', () => {
    const memory = new CertificateMemory();
    verify(memory);
    expect(() => verify(memory, { now: 2_000_000_001 })).toThrow(code('CERTIFICATE_EXPIRED'));
    const twin = certificate({ subject: 'root', key: testKey('another root'), extensions: [extension.ca()] });
    expect(() => verify(memory, { root: twin.der })).toThrow(code('CERTIFICATE_SIGNATURE_INVALID'));
    verify(memory);
  });

  test('are told by all of their bytes', () => {
    const memory = new CertificateMemory();
    verify(memory);
    const forged = leaf.der.slice();
    forged[forged.length - 1] = (forged.at(-1) ?? 0) ^ 1;
    expect(() => verify(memory, { leaf: forged })).toThrow(code('CERTIFICATE_SIGNATURE_INVALID'));
    expect(memory.parse(forged)).not.toBe(memory.parse(forged));
  });

  test('are not taken for others that end in the same bytes', () => {
    const memory = new CertificateMemory();
    verify(memory);
    for (const [der, find] of [
      [leaf.der, (other: Uint8Array) => memory.parse(other)],
      [root.der, parseAnchor],
    ] as const) {
      const other = der.slice();
      // Changes a bit of the serial number, which follows the version.
      const at = Buffer.from(other).indexOf(Uint8Array.of(0xa0, 0x03, 0x02, 0x01, 0x02)) + 7;
      other[at] = (other[at] ?? 0) ^ 1;
      expect(Buffer.from(find(other).raw)).toEqual(Buffer.from(other));
    }
  });

  test('are bounded in number, and so are lists', () => {
    const memory = new CertificateMemory();
    const list = crl({ issuer: ca });
    const kinds = [
      [leaf.der, REMEMBERED_CERTIFICATES, (der) => memory.parse(der), (one) => memory.remember(one)],
      [list, REMEMBERED_LISTS, (der) => memory.parseList(der), (one) => memory.rememberList(one)],
    ] satisfies [Uint8Array, object, (der: Uint8Array) => unknown, (one: never) => void][];
    for (const [der, { capacity }, parse, remember] of kinds) {
      remember(parse(der) as never);
      expect(parse(der)).toBe(parse(der));
      for (let at = 1; at <= capacity; at++) {
        const other = Buffer.from(der);
        other.writeUInt16BE(other.readUInt16BE(other.length - 2) ^ at, other.length - 2);
        remember(parse(other) as never);
      }
      expect(parse(der)).not.toBe(parse(der));
    }
  });

  test('do not keep the buffer they came in', () => {
    const memory = new CertificateMemory();
    const document = Buffer.concat([leaf.der, new Uint8Array(60_000)]);
    verify(memory, { leaf: document.subarray(0, leaf.der.length) });
    expect(memory.parse(leaf.der).raw.buffer.byteLength).toBe(leaf.der.length);
  });
});
