import type { DescMethod } from '@bufbuild/protobuf';
import { Access as Stated, type MethodRules } from '../../gen/dstack/options/v1/options_pb.ts';
import { procedureName } from './method.ts';

/**
 * Who may call a method, as `Access` in options.proto says. `closed` is for nobody on this listener, whose schema does not
 * show the method either. `refusal` is the error for everybody else.
 */
export type Access =
  | { readonly kind: 'anonymous' }
  | { readonly kind: 'attested' | 'administrator' | 'closed'; readonly refusal: string };

/** Procedure name to rule. A procedure without an entry is refused. */
export type AccessTable = ReadonlyMap<string, Access>;

export const ANONYMOUS: Access = { kind: 'anonymous' };

export const NOT_ATTESTED = 'No attestation provided';

/** @throws TypeError for a method without an access rule */
export function accessOf(method: DescMethod, { access, unattestedError }: MethodRules): Access {
  if (access === Stated.ANONYMOUS) return ANONYMOUS;
  if (access === Stated.ATTESTED) return { kind: 'attested', refusal: unattestedError || NOT_ATTESTED };
  if (access === Stated.ADMINISTRATOR) return { kind: 'administrator', refusal: 'this is not an admin listener' };
  throw new TypeError(`${procedureName(method)} has no access rule: set it in the option (dstack.options.v1.rules)`);
}
