import { readFileSync } from 'node:fs';
import type { DescField, DescMessage, DescService } from '@bufbuild/protobuf';
import { getOption, ScalarType } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { file_dstack_guest_v1_guest } from '../../gen/dstack/guest/v1/guest_pb.js';
import { file_dstack_guest_v1_worker } from '../../gen/dstack/guest/v1/worker_pb.js';
import { file_dstack_guestagent_v1_guest_agent } from '../../gen/dstack/guestagent/v1/guest_agent_pb.js';
import { file_dstack_guestagent_v1_guest_api } from '../../gen/dstack/guestagent/v1/guest_api_pb.js';
import { file_dstack_guestagent_v1_tappd } from '../../gen/dstack/guestagent/v1/tappd_pb.js';
import { file_dstack_guestagent_v1_worker } from '../../gen/dstack/guestagent/v1/worker_pb.js';
import { file_dstack_kms_v1_admin } from '../../gen/dstack/kms/v1/admin_pb.js';
import { file_dstack_kms_v1_backup } from '../../gen/dstack/kms/v1/backup_pb.js';
import { file_dstack_verifier_v1_verifier } from '../../gen/dstack/verifier/v1/verifier_pb.js';
import { file_dstack_kms_v1_kms } from '../../gen/dstack/kms/v1/kms_pb.js';
import { file_dstack_kms_v1_onboard } from '../../gen/dstack/kms/v1/onboard_pb.js';
import { omit_empty, prpc_name } from '../../gen/dstack/options/v1/options_pb.js';

/** What existing clients rely on: the fields of each message, the methods of each service. */
const CATALOGUE = readFileSync(new URL('catalogue.txt', import.meta.url), 'utf8');
const entries = [...CATALOGUE.matchAll(/^(service )?([\w.]+):(.*(?:\n +.*)*)/gm)].map(
  ([, service, name = '', text = '']) => {
    return { isService: service !== undefined, name, text: text.trim().replace(/\s+/g, ' ') };
  },
);
const MESSAGES = new Map(entries.filter(({ isService }) => !isService).map(({ name, text }) => [name, text]));
const SERVICES = new Map(entries.filter(({ isService }) => isService).map(({ name, text }) => [name, text]));

const FILES = [
  file_dstack_guestagent_v1_guest_agent,
  file_dstack_guestagent_v1_tappd,
  file_dstack_guestagent_v1_worker,
  file_dstack_guestagent_v1_guest_api,
  file_dstack_kms_v1_kms,
  file_dstack_kms_v1_onboard,
  file_dstack_kms_v1_admin,
  file_dstack_kms_v1_backup,
  file_dstack_guest_v1_guest,
  file_dstack_guest_v1_worker,
  file_dstack_verifier_v1_verifier,
];
const ALL_MESSAGES = FILES.flatMap((file) => file.messages);
const ALL_SERVICES = FILES.flatMap((file) => file.services);

/** `guestagent.GetKeyResponse` when two packages use the name; otherwise the bare name. */
function catalogueName(desc: DescMessage | DescService): string {
  const all: readonly (DescMessage | DescService)[] = desc.kind === 'message' ? ALL_MESSAGES : ALL_SERVICES;
  const twice = all.filter(({ name }) => name === desc.name).length > 1;
  return twice ? `${desc.typeName.split('.')[1]}.${desc.name}` : desc.name;
}

function describeField(field: DescField): string {
  const label = field.fieldKind === 'list' ? 'r ' : field.proto.proto3Optional ? 'o ' : '';
  const type = field.message?.name ?? ScalarType[field.scalar ?? 0]?.toLowerCase();
  const options = [getOption(field, omit_empty) ? ' omit_empty' : '', getOption(field, prpc_name)].filter(
    (text) => text !== '',
  );
  return `${field.name} ${label}${type} ${field.number}${options.map((text) => ` ${text.trim()}`).join('')}`;
}

describe('messages', () => {
  it.each(ALL_MESSAGES.map((message) => [catalogueName(message), message] as const))('%s', (name, message) => {
    expect(message.fields.map(describeField).join('; ')).toBe(MESSAGES.get(name));
  });

  it('are all there', () => {
    expect(ALL_MESSAGES.map(catalogueName).toSorted()).toEqual([...MESSAGES.keys()].toSorted());
  });
});

describe('services', () => {
  it.each(ALL_SERVICES)('$typeName', (service) => {
    const described = service.methods.map((method) => `${method.name}(${method.input.name}) ${method.output.name}`);
    expect(described.join('; ')).toBe(SERVICES.get(catalogueName(service)));
    expect(service.methods.every((method) => method.methodKind === 'unary')).toBe(true);
  });

  // src/http/prpc/mode.ts tells text from protobuf by it.
  it('have no request that begins with a byte of text', () => {
    const numbers = ALL_SERVICES.flatMap(({ methods }) => methods.flatMap(({ input }) => input.fields));
    expect(numbers.filter(({ number }) => number > 10 && number < 16)).toEqual([]);
  });

  it('are all there', () => {
    expect(ALL_SERVICES.map(catalogueName)).toEqual([...SERVICES.keys()]);
  });
});
