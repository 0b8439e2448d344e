import { createHash } from 'node:crypto';
import { parse } from 'smol-toml';
import { expect, it } from 'vitest';
import { type KmsConfig, parseKmsConfig } from '../../../src/kms/config/kms-config.ts';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';

const POLICY = { core: { auth_api: { webhook: { url: 'http://localhost' } } } };
const HASH = `auth_token_hash = "${'ab'.repeat(32)}"`;
const read = (toml: string): KmsConfig => parseKmsConfig(mergeDocuments(POLICY, parse(toml)), 'kms.toml');

it('reads [listeners.*], and keeps the admin port on loopback with TLS', () => {
  const config = read(`[listeners]
    default = { address = "::", workers = 8, proxy_protocol = false, tls = { key = "/k/rpc.key", certs = "/k/rpc.crt" } }
    guest.port = 9000
    onboard.port = 9002
    admin.auth_token_hash = "0x${'AB'.repeat(32)}"
    public = { enabled = false, port = 9003 }
    [core]
    cert_dir = "/k"
    auth_api.webhook.timeout = "60s"`);
  expect(config).toMatchObject({
    rpc: { address: '::', port: 9000 },
    onboard: { address: '::', port: 9002 },
    admin: { tcp: { address: '127.0.0.1', port: 8001, tls: 'rpc', tokenHash: 'ab'.repeat(32), openBeforeKeys: false } },
    authApi: { timeoutMs: 60_000 },
    withoutEffect: [expect.stringContaining('listeners.default.workers')],
  });
});

it.each([
  [`core.admin.${HASH}`, 'window', true],
  [`core.admin.${HASH}\ncore.onboard.public_key_handover = false`, 'window', false],
  ['core.onboard.public_key_handover = false', 'off', false],
  [`listeners.admin.${HASH}`, 'window', false],
  [`listeners.admin.${HASH}\ncore.onboard.public_key_handover = true`, 'window', true],
  ['listeners.admin.htpasswd_file = "users"', 'window', true],
])('sets the handover of %j to %s, and on the main port to %s', (toml, handover, publicHandover) =>
  expect(read(toml)).toMatchObject({ handover, publicHandover }),
);

it.each([
  ['listeners.guest.port = 70000', 'listeners.guest.port: '],
  ['listeners.guest.prot = 1', 'listeners.guest: Unrecognized key: "prot"'],
  ['listeners.default.prot = 1', 'listeners.default: Unrecognized key: "prot"'],
  ['listeners.guest.port = 1\nrpc.port = 2', 'differs from rpc.port'],
  ['listeners.guest.tls.key = "/a"', 'listeners.guest.tls.key: must be /etc/kms/certs/rpc.key'],
  ['listeners.default.proxy_protocol = true', 'listeners.guest.proxy_protocol: needs trusted_proxies'],
  ['listeners.guest.trusted_proxies = ["lb.example"]', 'must be an IP address or a range'],
  ['listeners.onboard.trusted_proxies = ["10.0.0.0/33"]', 'must be at most 32'],
  ['listeners.guest.alt_names = ["https://kms"]', 'listeners.guest.alt_names'],
  ['listeners.public.prot = 1', 'listeners.public: Unrecognized key: "prot"'],
  ['listeners.onboard.tls.key = "a"', 'listeners.onboard.tls: Onboard is served over plain HTTP'],
  ['listeners.admin = { auth_token = "t", open_before_keys = true }', 'no RPC certificate before the keys'],
  ['listeners.guest.port = 1', 'nobody could open the window'],
  ['listeners.admin.port = 1', 'listeners.admin.enabled: admin API is enabled but'],
  [`core.admin.auth_token_hash = "${createHash('sha256').digest('hex')}"`, 'hash of an empty token'],
  ['core.handover = "window"\ncore.onboard.public_key_handover = false', 'contradicts'],
])('refuses %j by the name that the file uses', (toml, message) => expect(() => read(toml)).toThrow(message));
