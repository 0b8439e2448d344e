import { expect, it } from 'vitest';
import { compareMeasurements } from '../../../src/attestation/gpu/compare.ts';
import { readOpaqueData } from '../../../src/attestation/gpu/opaque-data.ts';
import { MAX_REFERENCE_LENGTH, parseReferenceXml, readReference } from '../../../src/attestation/gpu/reference.ts';
import { developmentReferenceChain } from '../../../src/simulator/gpu/gpu-pki.ts';
import { signReference } from '../../../src/simulator/gpu/gpu-reference.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { SEED } from '../../support/development-kms.ts';

const file = Buffer.from(signReference(developmentReferenceChain(SEED), { version: '1', indices: [1, 2] })).toString();
const read = (from: string, to: string) => readReference(parseReferenceXml(Buffer.from(file.replace(from, to))));

it.each([
  ['another root element', '2015/schema', '2009/schema'],
  ['not exactly one Meta', '<Meta', '<Other'],
  ['not exactly one Payload', '<Payload>', '<Payload/><Payload>'],
  ['text in Payload', '<Payload>', '<Payload>text'],
  ['a File in its payload', '<Resource', '<File'],
  ['the index 2 twice', 'index="1"', 'index="2"'],
  ['the index 64, above 63', 'index="1"', 'index="64"'],
  ['not an integer of 0 to 65535', 'index="1"', 'index="-1"'],
  ['not an integer of 0 to 32', 'alternatives="1"', 'alternatives="33"'],
  ['a record without a value', 'alternatives="1"', 'alternatives="0"'],
  ['neither active nor not', '"True"', '"true"'],
  ['a record of another type', '"Measurement"', '"Other"'],
  ['a value that is not SHA-384', 'size="48"', 'size="32"'],
  ['a value that is not SHA-384', 'Hash0="', 'Hash0="00'],
  [`at most ${MAX_REFERENCE_LENGTH}`, '<Payload>', '<Payload>'.padEnd(MAX_REFERENCE_LENGTH)],
])('reference measurements are refused as "%s" after a change of %s', (text, from, to) => {
  expect(() => read(from, to)).toThrow(refusedWith('GPU_REFERENCE_MALFORMED', text));
});

it('firmware must report at least the security version that its reference measurements name', () => {
  const namespace = 'https://docs.nvidia.com/attestation/specs/latest/opaque-data.html';
  const id = 40;
  const reference = read('index="1"', `index="${4096 + id}" xmlns:o="${namespace}" o:minSvn="5"`);
  const compare = (...opaque: number[]) =>
    compareMeasurements({ measurements: new Map(), data: readOpaqueData(Uint8Array.from(opaque)) }, [reference]);
  expect(() => compare(id, 0, 2, 0, 5, 0)).not.toThrow();
  expect(() => compare(id, 0, 2, 0, 4, 0)).toThrow(refusedWith('GPU_SECURITY_VERSION_TOO_LOW', 'security version 4'));
  expect(() => compare()).toThrow(refusedWith('GPU_SECURITY_VERSION_TOO_LOW', 'security version missing'));
});
