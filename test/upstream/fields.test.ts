// Our protos against the field numbers of the tested release.
import { expect, it } from 'vitest';
import { DstackGuest } from '../../gen/dstack/guest/v1/guest_pb.ts';
import { GuestAgent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { Tappd } from '../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { upstreamNumbers } from '../../src/http/prpc/upstream-numbers.ts';
import { todaysProtos } from '../support/released-protos.ts';
import { fieldRows, SERVICES } from '../support/upstream/fields.ts';
import { recording } from '../support/upstream/recordings.ts';

/** Our additions to upstream's messages have four digits. */
const OWN_NUMBER = /^\S+ \S*\d{4}/;
/** Older guests have this field. Upstream has removed it, and reserves its number. */
const RESERVED = /\.response\.attestation 5 bytes$/;

/** Methods whose binary prpc translates numbers. replay.test.ts calls them. */
const TRANSLATED: Readonly<Record<string, readonly (readonly [number, number])[]>> = {
  'Tappd DeriveK256Key.request': upstreamNumbers(Tappd.method.deriveK256Key.input),
  'GuestAgent GetKey.request': upstreamNumbers(GuestAgent.method.getKey.input),
  'GuestAgent GetKey.response': upstreamNumbers(GuestAgent.method.getKey.output),
  'DstackGuest GetKey.request': upstreamNumbers(DstackGuest.method.getKey.input),
  'DstackGuest GetKey.response': upstreamNumbers(DstackGuest.method.getKey.output),
};

function asOnPrpc(service: string, row: string): string {
  const numbers = TRANSLATED[`${service} ${row.split('.', 2).join('.')}`] ?? [];
  return numbers.reduce((text, [upstream, own]) => text.replace(` ${own} `, ` ${upstream} `), row);
}

const methodOf = (row: string): string => row.replace(/\..*/, '');

it.for(Object.entries(SERVICES))('%s has the same methods and fields in %s', async ([upstream, own]) => {
  const service = (await todaysProtos()).flatMap(({ services }) => services).find(({ typeName }) => typeName === own);
  const theirs = recording('fields').services[upstream] ?? [];
  const ours = service === undefined ? [] : fieldRows(service).map((row) => asOnPrpc(service.name, row));
  expect(theirs).not.toEqual([]);
  expect(
    theirs.filter((row) => !ours.includes(row)),
    'what we lack',
  ).toEqual([]);
  const added = ours.filter((row) => theirs.includes(methodOf(row)) && !theirs.includes(row));
  expect(
    added.filter((row) => !OWN_NUMBER.test(row) && !RESERVED.test(row)),
    "our fields among upstream's numbers",
  ).toEqual([]);
});
