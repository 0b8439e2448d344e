import { expect, it } from 'vitest';
import { parseRecording } from '../../../src/attestation/recording.ts';
import { addToRecording } from '../../../src/cli/collateral/record.ts';

const answersTo = (...urls: string[]) => urls.map((url) => ({ url, status: 200, headers: {}, body: new Uint8Array() }));

it('replaces what another server said about the same platform, and keeps the rest', () => {
  const tcb = '/tdx/certification/v4/tcb?fmspc=';
  const kept = [`http://old.test${tcb}02`, 'http://one.test/root.crl'];
  const newer = [`https://new.test/pccs${tcb}01`, 'https://new.test/vcek/v1/Milan/crl', 'http://other.test/root.crl'];
  const before = addToRecording(
    null,
    answersTo(`http://old.test${tcb}01`, 'http://old.test/vcek/v1/Milan/crl', ...kept),
  );
  expect(parseRecording(addToRecording(before, answersTo(...newer))).map(({ url }) => url)).toEqual([
    ...kept,
    ...newer,
  ]);
});
