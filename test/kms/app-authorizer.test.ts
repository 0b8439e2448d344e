import { expect, it } from 'vitest';
import { type AppAuthorizer, forwardingTo } from '../../src/kms/app-authorizer.js';
import { createDevPolicy } from '../../src/kms/policy/kms-policy.js';

const wrapped = forwardingTo(createDevPolicy(''));

it.each(Object.keys(wrapped).filter((name) => name !== 'development'))('a wrapper passes %s on', async (name) => {
  const forwarding = forwardingTo({ [name]: () => name } as unknown as AppAuthorizer);
  expect(await (Reflect.get(forwarding, name) as () => unknown)()).toBe(name);
});

it('a wrapper claims nothing that its policy lacks', async () => {
  const { currentRoot, unconfirmedRoot, hasEpochs, usesLegacyDeviceIds, sevSnpTcbRequirements } = wrapped;
  const questions = [currentRoot, unconfirmedRoot, hasEpochs, usesLegacyDeviceIds, sevSnpTcbRequirements];
  expect(await Promise.all(questions.map((ask) => ask()))).toEqual([undefined, undefined, false, false, null]);
});
