import { expect, it } from 'vitest';
import { SILENT } from '../../../src/lib/log/log.ts';
import { siteServices } from '../../../src/guest-agent/provisioning/site-services.ts';
import { parseSysConfig } from '../../../src/client/sys-config.ts';

const PHALA = 'https://pccs.phala.network';
const AMD = 'https://kdsintf.amd.com/vcek/v1';
const NOTHING = { pccsUrls: [], amdKdsUrl: '' };

it.each([
  ['nothing', {}, [PHALA], AMD],
  ['the older name', { pccs_url: 'https://old' }, ['https://old', PHALA], AMD],
  [
    'both names',
    { pccs_url: 'https://old', collateral_urls: { pccs: 'https://site', amd_kds: 'http://kds/vcek/v1' } },
    ['https://site', PHALA],
    'http://kds/vcek/v1',
  ],
  ['no usable address', { pccs_url: 'pccs', collateral_urls: { amd_kds: 'file:///etc/passwd' } }, [PHALA], AMD],
])('a system configuration with %s', (_, given, pccsUrls, amdKdsUrl) => {
  const sys = parseSysConfig(JSON.stringify({ vm_config: '', ...given }));
  expect(siteServices(NOTHING, sys, SILENT)).toEqual({ pccsUrls, amdKdsUrl });
  const own = { pccsUrls: ['https://mine'], amdKdsUrl: 'https://mine/vcek/v1' };
  expect(siteServices(own, sys, SILENT)).toEqual(own);
});
