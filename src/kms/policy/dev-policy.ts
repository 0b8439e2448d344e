import type { AppAuthorizer } from '../app-authorizer.js';

/** Allows everything genuine and contacts no service (spec/kms.md section 20). Evidence is verified all the same. */
export function createDevPolicy(gatewayAppId: string): AppAuthorizer {
  const authorize = async (): Promise<{ gatewayAppId: string }> => ({ gatewayAppId });
  return {
    development: true,
    authorizeApp: authorize,
    authorizeKms: authorize,
    appEpoch: async () => 0,
    advise: () => ({ reasons: [], changes: [], allowsImage: true }),
    info: async () => ({
      gatewayAppId,
      kmsContractAddress: null,
      chainId: null,
      appImplementation: null,
      ethRpcUrl: null,
      rootEpoch: null,
    }),
  };
}
