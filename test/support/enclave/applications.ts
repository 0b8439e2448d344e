// The base images of the two enclaves add these files to deploy/nitro. The agent merges /dstack.json over agent.toml.
import { randomBytes } from 'node:crypto';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatAppKeys } from '../../../src/client/app-keys.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { SITE_TLS } from '../machine/machine.ts';
import type { Workspace } from '../development-kms.ts';
import { ROOT_KEY, ROOT_PEM } from '../test-kms.ts';
import type { Files } from './images.ts';

/** The KMS runs on simulated TDX, and an agent asks only a KMS whose evidence it can verify. */
export function trustInSimulatedKms({ directory }: Workspace): Files {
  const core = {
    insecure_allow_external_trust_anchors: true,
    collateral_file: '/collateral.json',
    root_ca: { tdx: '/tdx-root.pem' },
  };
  return {
    '/dstack.json': JSON.stringify({ default: { core } }),
    '/collateral.json': readFileSync(`${directory}/collateral.json`, 'utf8'),
    '/tdx-root.pem': readFileSync(`${directory}/tdx-root.pem`, 'utf8'),
  };
}

/** An agent makes no evidence for applications before it has keys. These are of no KMS: the key provider is `none`. */
export function ownKeys(): Files {
  const keys = formatAppKeys({
    diskCryptKey: randomBytes(32),
    envCryptKey: new Uint8Array(),
    k256Key: randomBytes(32),
    k256Signature: new Uint8Array(),
    gatewayAppId: '',
    caCert: ROOT_PEM,
    keyProvider: { kind: 'none', key: p256KeyToPem(ROOT_KEY) },
  });
  return {
    '/dstack.json': JSON.stringify({ default: { core: { provisioning: { key_provider_id: '' } } } }),
    '/dstack/.host-shared/app-compose.json': JSON.stringify({
      manifest_version: 2,
      name: 'test',
      runner: 'bash',
      key_provider: 'none',
    }),
    '/dstack/.host-shared/.appkeys.json': keys,
  };
}

export function tlsClient(): Files {
  return {
    '/tls-client.mts': readFileSync(`${import.meta.dirname}/tls-client.ts`, 'utf8'),
    '/site-ca.pem': readFileSync(SITE_TLS.ca, 'utf8'),
  };
}

/** The files that the Containerfile of examples/nitro-site puts into /app. */
export function site(): Files {
  const copy = (from: string, patterns: string[], to: string) => {
    const cwd = join(import.meta.dirname, '../../..', from);
    return globSync(patterns, { cwd }).map((path) => [join(to, path), readFileSync(join(cwd, path), 'utf8')]);
  };
  return Object.fromEntries([
    ...copy('examples/nitro-site', ['server.mjs', 'start-site'], '/app'),
    ...copy('sdk/typescript', ['package.json', 'dist/**/*.{js,json}'], '/app/node_modules/@dstack/sdk'),
  ]);
}
