import { expect, it } from 'vitest';
import { type AppAuthorizer, forwardingTo } from '../../../src/kms/authorization/app-authorizer.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';

const wrapped = forwardingTo(createDevPolicy(''));

it.each(Object.keys(wrapped).filter((name) => typeof Reflect.get(wrapped, name) === 'function'))(
  'a wrapper passes %s on',
  async (name) => {
    const forwarding = forwardingTo({ [name]: () => name } as unknown as AppAuthorizer);
    expect(await (Reflect.get(forwarding, name) as () => unknown)()).toBe(name);
  },
);
