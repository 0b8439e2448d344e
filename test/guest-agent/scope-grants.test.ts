import { expect, it } from 'vitest';
import { createDomainKeyDeriver } from '../../src/guest-agent/domain-key.ts';
import { createScopeGrants } from '../../src/guest-agent/scope-grants.ts';
import { fixtureKeys } from '../support/agent-fixture.ts';
import { tokenVector } from '../support/app/guest-api-vectors.ts';
import { refusedWith } from '../support/refused-with.ts';

it('no token counts on a machine whose evidence names no application', async () => {
  const domainKeys = createDomainKeyDeriver(fixtureKeys());
  const grants = createScopeGrants({
    anonymousScopes: [],
    issuers: [],
    domainKeys,
    appId: async () => null,
    clock: () => 1_700_000_100,
  });
  await expect(grants(`Bearer ${tokenVector()}`)).rejects.toThrow(refusedWith('UNAUTHORIZED', 'has no application'));
});
