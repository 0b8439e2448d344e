import { describe, expect, test } from 'vitest';
import { encodeNsmRequest } from '../../src/attester/nsm-message.ts';

const hex = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text, 'hex'));

describe('encodeNsmRequest', () => {
  test('the example of notes/attestation.md section 1.6', () => {
    const request = encodeNsmRequest({ userData: hex('aaaaaaaa'), nonce: null, publicKey: null });
    expect(Buffer.from(request).toString('hex')).toBe(
      'a16b4174746573746174696f6ea369757365725f6461746144aaaaaaaa656e6f6e6365f66a7075626c69635f6b6579f6',
    );
  });

  test('lengths take the shortest form', () => {
    const user = (length: number): string =>
      Buffer.from(encodeNsmRequest({ userData: new Uint8Array(length), nonce: null, publicKey: null })).toString(
        'hex',
        24,
        28,
      );
    expect([user(0), user(23), user(24), user(255), user(256), user(512)].map((text) => text.slice(0, 6))).toEqual([
      '40656e',
      '570000',
      '581800',
      '58ff00',
      '590100',
      '590200',
    ]);
  });

  test('the largest arguments fit a request', () => {
    const command = encodeNsmRequest({
      userData: new Uint8Array(512),
      nonce: new Uint8Array(512),
      publicKey: new Uint8Array(1024),
    });
    expect(command.length).toBeLessThanOrEqual(4096);
  });
});
