// `buf breaking` pins names, types and numbers. Callers of prpc rely on more than that (notes/prpc.md section 12).
import { type DescMessage, getOption } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { omit_empty, prpc_name } from '../../gen/dstack/options/v1/options_pb.ts';
import { RELEASED_PROTOS, todaysProtos } from '../support/released-protos.ts';

const files = await todaysProtos();
const methods = files.flatMap(({ services }) => services).flatMap((service) => service.methods);

/** Describes the JSON keys of those fields that the other message has too, in their order. */
const keysOf = ({ fields }: DescMessage, other: DescMessage): string[] =>
  fields
    .filter(({ number }) => other.fields.some((field) => field.number === number))
    .map(
      (field) => `${getOption(field, prpc_name) || field.name}${getOption(field, omit_empty) ? ' unless empty' : ''}`,
    );

it('released fields keep their keys in JSON, with their order and their presence', () => {
  const pairs = files
    .flatMap(({ messages }) => messages)
    .flatMap((today) =>
      [RELEASED_PROTOS.getMessage(today.typeName) ?? []].flat().map((released) => ({ today, released })),
    );
  expect(pairs.length).toBeGreaterThan(100);
  for (const { today, released } of pairs)
    expect(keysOf(today, released), today.typeName).toEqual(keysOf(released, today));
});

it('every method is unary, as prpc needs', () => {
  expect(methods).not.toEqual([]);
  expect(methods.filter(({ methodKind }) => methodKind !== 'unary').map(String)).toEqual([]);
});

// src/http/prpc/mode.ts tells text from protobuf by it.
it('no request begins with a byte of text', () => {
  const fields = methods.flatMap(({ input }) => input.fields);
  expect(fields.filter(({ number }) => number > 10 && number < 16).map(String)).toEqual([]);
});
