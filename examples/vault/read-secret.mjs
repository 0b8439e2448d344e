// @ts-check
// Reads a secret from Vault with no credential of its own. See docs/guides/tokens.md.
import { once } from 'node:events';
import { request } from 'node:http';
import { json } from 'node:stream/consumers';

const { VAULT_ADDR = '', DSTACK_SIMULATOR_ENDPOINT: socketPath = '/run/dstack/dstack.sock' } = process.env;
if (!/^(https:\/\/[^/]+|http:\/\/127\.0\.0\.1:\d+)$/.test(VAULT_ADDR))
  throw new Error('VAULT_ADDR must be an https URL without a path, such as https://vault.example.com:8200');

/**
 * With the SDK this is one call, `getToken`. This example installs no package.
 * @type {(audience: string) => Promise<string>}
 */
async function getToken(audience) {
  const headers = { 'content-type': 'application/json' };
  const call = request({ socketPath, method: 'POST', path: '/GetToken', headers });
  const [response] = await once(call.end(JSON.stringify({ audience })), 'response');
  const body = /** @type {{ token: string, error?: string }} */ (await json(response));
  if (response.statusCode !== 200) throw new Error(`the guest agent refused: ${body.error}`);
  return body.token;
}

/** @type {(path: string, options: RequestInit) => Promise<any>} */
async function vault(path, options) {
  const response = await fetch(`${VAULT_ADDR}/v1/${path}`, { ...options, signal: AbortSignal.timeout(30_000) });
  if (!response.ok) throw new Error(`Vault refused ${path}: ${await response.text()}`);
  return response.json();
}

// The audience is the server that gets the token, so that no other server can use it.
const jwt = await getToken(VAULT_ADDR);
const { auth } = await vault('auth/dstack/login', { method: 'POST', body: JSON.stringify({ role: 'shop', jwt }) });
const { data } = await vault('secret/data/shop', { headers: { 'x-vault-token': auth.client_token } });

// A real program uses the values here. They must not reach its log.
process.stdout.write(`read secret/shop, which has: ${Object.keys(data.data).join(', ')}\n`);
