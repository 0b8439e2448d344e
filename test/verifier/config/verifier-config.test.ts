import { join } from 'node:path';
import { expect, it } from 'vitest';
import { checkConfig } from '../../../src/cli/config/check.ts';
import { parseVerifierConfig, readVerifierConfig } from '../../../src/verifier/config/verifier-config.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';

const fileWith = (toml: string): string => join(temporaryFolder({ 'v.toml': Buffer.from(toml) }), 'v.toml');

function read(toml: string | null, environment: Record<string, string> = {}) {
  return parseVerifierConfig(readVerifierConfig(toml === null ? null : fileWith(toml), environment));
}

it("has upstream's defaults, but listens on loopback without a file", () => {
  const defaults = {
    port: 8080,
    imageCacheDir: '/tmp/dstack-verifier/cache',
    imageDownloadUrl: 'https://download.dstack.org/os-images/mr_{OS_IMAGE_HASH}.tar.gz',
    imageDownloadTimeoutSecs: 300,
    knownMeasurements: null,
    metricsEnabled: true,
    peerShare: 0.25,
  };
  expect(read(null)).toMatchObject({ ...defaults, address: '127.0.0.1' });
  expect(read('')).toMatchObject({ ...defaults, address: '127.0.0.1' });
  expect(read('address = "0.0.0.0"').address).toBe('0.0.0.0');
  expect(read('image_download_url = ""').imageDownloadUrl).toBeNull();
});

it('reads the collateral service under its names of dstack 0.5 and 0.6', () => {
  const [old, current] = ['pccs_url = "https://a.example"\n', '[attestation.urls]\npccs = "https://a.example"'];
  for (const toml of [old, current]) expect(read(toml).attestation.pccsUrls).toEqual(['https://a.example']);
  expect(() => read(old + current)).toThrow('pccs_url: is the older name of attestation.urls.pccs');
});

it('lets variables override the file, except those of Kubernetes and of clients', () => {
  const config = read('port = 1\n[attestation.urls]\namd_kds = "https://kds.example"', {
    DSTACK_VERIFIER_PORT: '2',
    DSTACK_VERIFIER_ADDRESS: '::1',
    DSTACK_VERIFIER_METRICS__ENABLED: 'false',
    DSTACK_VERIFIER_ATTESTATION__URLS__PCCS: '["https://a.example", "https://b.example"]',
  });
  expect(config).toMatchObject({
    port: 2,
    address: '::1',
    metricsEnabled: false,
    attestation: { amdKdsUrl: 'https://kds.example', pccsUrls: ['https://a.example', 'https://b.example'] },
  });
  const foreign = { DSTACK_VERIFIER_PORT: 'tcp://10.0.0.1:8080', DSTACK_VERIFIER_URL: 'http://localhost:8080' };
  expect(read('port = 1', foreign).port).toBe(1);
  expect(readVerifierConfig(null, foreign).variables.unused).toEqual(['DSTACK_VERIFIER_PORT']);
  expect(() => read('', { DSTACK_VERIFIER_PORT: 'eighty' })).toThrow(/DSTACK_VERIFIER_PORT: port: /);
});

it.each([
  ['prot = 1', 'prot'],
  ['pccs_url = "https://a.example#sha256//short"', 'pccs_url: '],
  ['[tls]\ncerts = "a"', 'tls'],
  ['image_download_url = "https://a.example/image"', 'image_download_url: must be an http or https URL with'],
  ['image_download_timeout_secs = 0', 'image_download_timeout_secs'],
  ['[attestation.root_ca]\ntdx = "/root.pem"', 'needs attestation.insecure_allow_external_trust_anchors = true'],
])('refuses %j', (toml, message) => {
  expect(() => read(toml)).toThrow(message);
});

it('`config check verifier` reads the files that the configuration names', async () => {
  expect(await checkConfig('verifier', fileWith('port = 1'), {})).toMatchObject({ json: { valid: true } });
  for (const toml of ['image.known_measurements = "/absent.json"', 'attestation.collateral_file = "/absent.json"'])
    await expect(checkConfig('verifier', fileWith(toml), {})).rejects.toThrow('/absent.json');
  const inFile = await checkConfig('verifier', fileWith('image_cache_dir = "/dev/null"'), {});
  expect(JSON.stringify(inFile)).toContain('nothing can be stored in image_cache_dir: /dev/null is not a folder');
});
