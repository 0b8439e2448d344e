import type { DescService } from '@bufbuild/protobuf';
import type { MethodRules } from '../../../gen/dstack/options/v1/options_pb.ts';
import { rulesOf } from '../../http/method.ts';

/**
 * One rule of each method, by the method's name. Sockets and scopes know a method by its name alone.
 * @throws TypeError when two services have a method of one name, and its rules disagree
 */
export function ruleByName<Rule extends 'group' | 'scope'>(
  rule: Rule,
  ...services: readonly DescService[]
): ReadonlyMap<string, MethodRules[Rule]> {
  const stated = new Map<string, MethodRules[Rule]>();
  for (const method of services.flatMap(({ methods }) => methods)) {
    const value = rulesOf(method)[rule];
    if (stated.getOrInsert(method.name, value) !== value)
      throw new TypeError(`${method.name} must have the same ${rule} in every API version`);
  }
  return stated;
}
