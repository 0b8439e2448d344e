// Our protos against the field numbers of the tested release.
import { expect, it } from 'vitest';
import { EPOCH_NUMBERS } from '../../src/guest-agent/handlers/key-name.ts';
import { todaysProtos } from '../support/released-protos.ts';
import { fieldRows, SERVICES } from '../support/upstream/fields.ts';
import { recording } from '../support/upstream/recordings.ts';

/** Our additions to upstream's messages have four digits. */
const OWN_NUMBER = /^\S+ \S*\d{4}/;
/** Older guests have this field. Upstream has removed it, and reserves its number. */
const RESERVED = /\.response\.attestation 5 bytes$/;

/** Methods whose binary prpc translates numbers. replay.test.ts calls them. */
const TRANSLATED: Readonly<Record<string, readonly (readonly [number, number])[]>> = {
  'Tappd DeriveK256Key.request': EPOCH_NUMBERS.GuestAgent.request,
  'GuestAgent GetKey.request': EPOCH_NUMBERS.GuestAgent.request,
  'GuestAgent GetKey.response': EPOCH_NUMBERS.GuestAgent.response,
  'DstackGuest GetKey.request': EPOCH_NUMBERS.DstackGuest.request,
  'DstackGuest GetKey.response': EPOCH_NUMBERS.DstackGuest.response,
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
