import { expect, it } from 'vitest';
import { rootCaOf, SOON, TokenServices, urlOf } from '../../support/token-services.ts';
import { startBalancer } from './issuer-hosts.ts';
import { commandWith } from './terminal.ts';
import { tokenOf, Vault } from './vault.ts';

it("the guide's role admits one version of one application, for Vault's audience, until it is revoked", async () => {
  const issuer = await startBalancer(() => services.replicas);
  const services: TokenServices = await TokenServices.create(issuer);
  const kms = await services.addReplica();
  const shop = await services.addGuest('shop');
  const other = await services.addGuest('other');
  const nextVersion = await services.addGuest('shop 2', shop);
  const vault = await Vault.start({ KMS: urlOf(kms), ISSUER: issuer });
  vault.pin(rootCaOf(kms));
  await vault.setUp(shop);

  expect(await vault.example(shop)).toBe('read secret/shop, which has: password\n');
  expect(await vault.example(other)).toContain('invalid subject (sub) claim');
  expect(await vault.example(nextVersion)).toMatch(/compose_hash.* does not match any associated bound claim/);
  await expect(vault.login(await tokenOf(shop, 'https://other.example.com'))).rejects.toThrow('invalid audience');
  expect(await vault.example(shop, 'http://localhost:1')).toContain('VAULT_ADDR must be an https URL');

  // In a new shell the variables are gone, and Vault would take an empty subject for any.
  await expect(vault.admin.run(`(unset SPIFFE_ID; ${commandWith('-f role.jq')})`)).rejects.toThrow('set SPIFFE_ID');
  expect(await vault.example(other)).toContain('invalid subject (sub) claim');

  const session = await vault.login(await tokenOf(shop, vault.url));
  services.revoke(shop);
  await expect.poll(() => vault.example(shop), SOON).toContain('the guest agent refused');
  await expect(tokenOf(shop, 'https://new.example.com')).rejects.toThrow('MEASUREMENT_NOT_FOUND');

  // Two warnings of the guide: credentials outlive a revocation, and a role without `sub` admits every application.
  expect(await vault.read(session)).toEqual({ password: 'correct horse' });
  await vault.admin.run(`vault delete auth/dstack/role/shop && vault write auth/dstack/role/shop \
    role_type=jwt user_claim=sub bound_audiences="$VAULT_ADDR" token_policies=shop`);
  expect(await vault.example(other)).toBe('read secret/shop, which has: password\n');
});
