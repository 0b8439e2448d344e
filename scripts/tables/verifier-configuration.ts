// Which table of the page has each setting of the Verifier.
import { parseVerifierConfig, verifierSchema } from '../../src/verifier/config/verifier-config.ts';
import { code, type Page } from './page.ts';
import { settingsParts } from './settings.ts';
import { AMD_KDS, PCCS } from './shared-defaults.ts';

const addressWith = (...files: string[]): string => code(parseVerifierConfig({ value: {}, files, errors: [] }).address);

export const page: Page = {
  path: 'docs/reference/verifier-configuration.md',
  parts: settingsParts(verifierSchema, {
    tables: {
      service: {
        keys: [
          'address',
          'port',
          'peer_share',
          'proxy_protocol',
          'trusted_proxies',
          'metrics',
          'image_download_url',
          'image_download_timeout_secs',
          'image_cache_dir',
          'image',
        ],
      },
      attestation: { keys: ['attestation', 'pccs_url'] },
    },
    defaults: {
      address: `${addressWith()} without a file, ${addressWith('a file')} with one`,
      'attestation.urls.pccs': PCCS,
      'attestation.urls.amd_kds': AMD_KDS,
    },
  }),
};
