// The commands know which CAs have one owner. The KMS does not, because a measured program cannot learn of a merger.
import { sharedCaProblem } from '../kms/config/chain-rules.ts';
import type { KmsConfig } from '../kms/config/kms-config.ts';
import { ConfigError } from '../lib/errors/config-error.ts';

const LEGAL_FORM = /\b(the|inc|llc|ltd|limited|corp|corporation|co|gmbh|ag|nv|sa)\b/g;

/** Names under which one organisation holds roots, or has had its own signed. */
const RELATED: readonly RegExp[] = [
  /^(internetsecurityresearchgroup|isrg|letsencrypt)$/,
  /^(googletrustservices|globalsign)$/,
  /^(amazon|starfieldtechnologies|godaddycom|godaddygroup)$/,
  /^(sectigo|comodoca|usertrustnetwork|zerossl)$/,
  /^(digicert|quovadis|baltimore)$/,
];

function ownerOf(organisation: string): string {
  const plain = organisation
    .toLowerCase()
    .replaceAll(LEGAL_FORM, '')
    .replaceAll(/[^\p{L}\p{N}]/gu, '');
  return RELATED.find((names) => names.test(plain))?.source ?? plain;
}

/**
 * Returns `config`, which was read from `source`.
 * @throws ConfigError CONFIG_INVALID if the CAs of one owner can vouch for a quorum of a chain's providers
 */
export function refuseRelatedCas(config: KmsConfig, source: string): KmsConfig {
  const { authApi } = config;
  if (authApi.type !== 'chain' || authApi.insecureAllowPublicCas) return config;
  const problem = sharedCaProblem(authApi, ownerOf);
  if (problem === null) return config;
  throw new ConfigError('CONFIG_INVALID', `${source}: core.auth_api.chain.rpc_urls: ${problem}`);
}
