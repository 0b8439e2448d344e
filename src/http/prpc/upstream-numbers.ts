// Some integer fields have one number in upstream's protos and another in ours. The option `upstream_number` says which.
import { type DescMessage, getOption, hasOption } from '@bufbuild/protobuf';
import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { upstream_number } from '../../../gen/dstack/options/v1/options_pb.ts';
import { decoding } from '../protobuf-request.ts';

export type FieldNumbers = readonly (readonly [upstream: number, own: number])[];

export const upstreamNumbers = ({ fields }: DescMessage): FieldNumbers =>
  fields
    .filter((field) => hasOption(field, upstream_number))
    .map((field) => [getOption(field, upstream_number), field.number]);

/** @param numbersOf gives the numbers under which a field is written */
function rewritten(message: Uint8Array, numbersOf: (number: number) => readonly number[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    const value = reader.skip(type, number);
    for (const written of numbersOf(number)) writer.tag(written, type).raw(value);
  }
  return writer.finish();
}

/** @throws ServiceError INVALID_ARGUMENT */
export function withOwnNumbers(request: Uint8Array, numbers: FieldNumbers): Uint8Array {
  if (numbers.length === 0) return request;
  const own = new Map(numbers);
  return decoding(() => rewritten(request, (number) => [own.get(number) ?? number]));
}

export function withUpstreamNumbers(response: Uint8Array, numbers: FieldNumbers): Uint8Array {
  if (numbers.length === 0) return response;
  return rewritten(response, (number) => numbers.find(([, own]) => own === number) ?? [number]);
}
