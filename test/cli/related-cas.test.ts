import { X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { expect, it } from 'vitest';
import type { ChainOptions } from '../../src/cli/chain/options.ts';
import { readInputs } from '../../src/cli/chain/inputs.ts';
import { checkConfig } from '../../src/cli/config/check.ts';
import { checkKms } from '../../src/cli/kms/check/command.ts';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { refuseRelatedCas } from '../../src/cli/related-cas.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { readToml } from '../../src/lib/config/toml.ts';
import { PRODUCTION_FLEET, writeFleet } from '../support/fleet/production-file.ts';
import { scratch } from '../support/native/addon.ts';

const publicRoot = (name: string): string =>
  rootCertificates.find((root) => new X509Certificate(root).subject.endsWith(`CN=${name}`)) ?? expect.unreachable(name);
const [ISRG, AMAZON] = [publicRoot('ISRG Root X1'), publicRoot('Amazon Root CA 1')];
const RELATED = [publicRoot('Starfield Services Root Certificate Authority - G2'), ISRG, AMAZON];
const REFUSAL = 'core.auth_api.chain.rpc_urls: one CA can vouch for https://a.example, https://c.example,';

/** The lines of the table `core` that name three providers with these CAs. */
function chainSettings(cas: readonly string[]): string {
  const urls = cas.map((ca, index) => `{ url = "https://${'abc'[index]}.example", ca = ${JSON.stringify(ca)} }`);
  return `auth_api.chain = { kms_contract = "${'ab'.repeat(20)}", chain_id = 1, rpc_urls = [${urls.join(', ')}] }\n`;
}

const kmsToml = (cas: readonly string[]): string => `[core]\nhandover = "off"\n${chainSettings(cas)}`;

it('refuses CAs of one owner that the KMS takes, unless that rule is waived', () => {
  const check = (toml: string) => {
    const config = parseKmsConfig(readToml(toml), 'kms.toml');
    return () => refuseRelatedCas(config, 'kms.toml');
  };
  expect(check(kmsToml(RELATED))).toThrow(`kms.toml: ${REFUSAL}`);
  expect(check(`${kmsToml(RELATED)}auth_api.insecure_allow_public_cas = true`)).not.toThrow();
  expect(check(kmsToml([publicRoot('GTS Root R1'), ISRG, AMAZON]))).not.toThrow();
});

it('`kms check`, `config check` and `chain` refuse them', async () => {
  const config = join(await scratch(), 'kms.toml');
  writeFileSync(config, kmsToml(RELATED));
  await expect(checkKms(config, {})).rejects.toMatchObject({
    code: 'REFUSED',
    message: expect.stringContaining(REFUSAL),
  });
  await expect(checkConfig('kms', config, {})).rejects.toThrow(REFUSAL);
  await expect(readInputs('check', { config } as ChainOptions, {})).rejects.toThrow(REFUSAL);
});

it('`fleet` refuses them with their line', () => {
  const text = PRODUCTION_FLEET.replace(/^auth_api.*\nauth_api.*\n/m, chainSettings(RELATED));
  expect(() => readFleetFile(writeFleet(text))).toThrow(`line 13: settings.${REFUSAL}`);
});
