import { describe, expect, it } from 'vitest';
import { decodePem, encodePem, PemError } from '../../../src/lib/encoding/pem.ts';
import { fill, thrownBy } from '../../support/bytes.ts';

describe('decodePem', () => {
  it('keeps order, passes over other labels, and bounds the count', () => {
    const text = encodePem('A', fill(3, 1)) + encodePem('B', fill(3, 2)) + encodePem('A', fill(100, 3)) + '\0';
    expect(decodePem(text, 'A', 2)).toEqual([fill(3, 1), fill(100, 3)]);
    expect(thrownBy(() => decodePem(text, 'A', 1))).toMatchObject({ constructor: PemError, code: 'PEM_MALFORMED' });
  });

  it.each([
    '',
    'no block',
    '-----BEGIN A-----\nAAAA',
    '-----BEGIN A-----\n-----END A-----',
    '-----BEGIN A-----\nAA=A\n-----END A-----',
    '-----BEGIN A-----\nA-AA\n-----END A-----',
    '-----BEGIN A-----\nAAAAA\n-----END A-----',
  ])('refuses %j', (text) => {
    expect(thrownBy(() => decodePem(text, 'A', 4))).toMatchObject({ constructor: PemError, code: 'PEM_MALFORMED' });
  });
});

it('encodePem writes lines of 64 columns at every length', () => {
  for (let length = 0; length <= 200; length++) {
    const der = Buffer.from(Array.from({ length }, (_, i) => (i * 37) % 256));
    const lines = der.toString('base64').replaceAll(/.{1,64}/g, '$&\n');
    expect(encodePem('X', der)).toBe(`-----BEGIN X-----\n${lines}-----END X-----\n`);
  }
});
