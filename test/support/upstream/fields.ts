import { type DescField, type DescMessage, type DescService, ScalarType } from '@bufbuild/protobuf';

/** Upstream's services, with ours that answer in their place. */
export const SERVICES: Readonly<Record<string, string>> = {
  'kms.KMS': 'dstack.kms.v1.KMS',
  'kms.ReadOnly': 'dstack.kms.v1.ReadOnly',
  'kms.Admin': 'dstack.kms.v1.Admin',
  'kms.Onboard': 'dstack.kms.v1.Onboard',
  'dstack_guest.Tappd': 'dstack.guestagent.v1.Tappd',
  'dstack_guest.DstackGuest': 'dstack.guestagent.v1.GuestAgent',
  'dstack_guest.Worker': 'dstack.guestagent.v1.Worker',
  'dstack.guest.v1.DstackGuest': 'dstack.guest.v1.DstackGuest',
  'dstack.guest.v1.Worker': 'dstack.guest.v1.Worker',
  'guest_api.GuestApi': 'dstack.guestagent.v1.GuestApi',
};

function typeOf({ fieldKind, scalar, message }: DescField): string {
  const element =
    scalar === undefined ? (message === undefined ? 'enum' : 'message') : ScalarType[scalar].toLowerCase();
  return fieldKind === 'list' || fieldKind === 'map' ? `${element} ${fieldKind}` : element;
}

function rowsBelow(names: string, numbers: readonly number[], { fields }: DescMessage): string[] {
  return fields.flatMap((field) => {
    const [name, path] = [`${names}.${field.name}`, [...numbers, field.number]];
    const below = field.message === undefined ? [] : rowsBelow(name, path, field.message);
    return [`${name} ${path.join('.')} ${typeOf(field)}`, ...below];
  });
}

/** The name of each method, and a row such as `GetMeta.response.ca_cert 1 string` for each field. Messages go unnamed. */
export function fieldRows({ methods }: DescService): string[] {
  return methods.flatMap(({ name, input, output }) => [
    name,
    ...rowsBelow(`${name}.request`, [], input),
    ...rowsBelow(`${name}.response`, [], output),
  ]);
}
