import { describe, expect, test } from 'vitest';
import { decodeAttestationAnswer } from '../../src/attester/nsm-answer.ts';
import { EvidenceSourceError } from '../../src/lib/errors/evidence-source-error.ts';

const hex = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text, 'hex'));

describe('decodeAttestationAnswer', () => {
  test('takes the document out', () => {
    expect(decodeAttestationAnswer(hex('a16b4174746573746174696f6ea168646f63756d656e7443010203'))).toEqual(
      Uint8Array.of(1, 2, 3),
    );
  });

  test('hands on the name of the device’s error', () => {
    expect(() => decodeAttestationAnswer(hex('a1654572726f726d496e707574546f6f4c61726765'))).toThrow(/InputTooLarge/);
  });

  test.each([
    ['nothing', ''],
    ['a text', '6b44657363726962654e534d'],
    ['an unknown error name', 'a1654572726f7263594f55'],
    ['a document that is a text', 'a16b4174746573746174696f6ea168646f63756d656e7463616263'],
    ['an empty document', 'a16b4174746573746174696f6ea168646f63756d656e7440'],
    ['an attestation without document', 'a16b4174746573746174696f6ea0'],
    ['another answer', 'a16947657452616e646f6da16672616e646f6d4101'],
    ['bytes behind the answer', 'a16b4174746573746174696f6ea168646f63756d656e744301020300'],
    ['a cut answer', 'a16b4174746573746174696f6ea168646f63756d656e744301'],
    ['endless nesting', '81'.repeat(5000)],
  ])('refuses %s', (_, answer) => {
    let error: unknown = null;
    try {
      decodeAttestationAnswer(hex(answer));
    } catch (caught) {
      error = caught;
    }
    expect(error).toBeInstanceOf(EvidenceSourceError);
    expect(error).toMatchObject({ code: 'DEVICE_FAILED' });
  });
});
