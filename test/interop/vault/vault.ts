import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { decodeJwt, decodeProtectedHeader } from 'jose';
import { expect, onTestFinished } from 'vitest';
import { IMAGE } from '../../support/development-kms.ts';
import { blocksOf, examplesOf } from '../../support/page.ts';
import { call } from '../../support/running-agent.ts';
import { claimPort, sparePort } from '../../../src/cli/dev/free-port.ts';
import { type Guest, SOON, startService } from '../../support/token-services.ts';
import { commandWith, fileOf, PAGE, ROOT, Terminal } from './terminal.ts';

/** Vault also listens on the next port, for its cluster. */
export async function vaultAddress(): Promise<string> {
  const port = await sparePort();
  return (await claimPort(port + 1)) ? `127.0.0.1:${port}` : vaultAddress();
}

export async function tokenOf({ socket }: Guest, audience: string): Promise<string> {
  const { json } = await call(socket, 'http://localhost/GetToken', { audience });
  if (typeof json['token'] !== 'string') throw new Error(`no token: ${JSON.stringify(json)}`);
  return json['token'];
}

/** A real Vault, and the terminal of its administrator, who has only the guide's commands. */
export class Vault {
  readonly url: string;
  readonly admin: Terminal;
  readonly #isStatic: boolean;
  #last: Promise<unknown> = Promise.resolve();

  private constructor(url: string, admin: Terminal, isStatic: boolean) {
    this.url = url;
    this.admin = admin;
    this.#isStatic = isStatic;
  }

  /** @param publicCa file with the CA of the issuer's web server, which Vault takes for a public one; none if that is the KMS */
  static async start(variables: { KMS: string; ISSUER: string }, publicCa?: string): Promise<Vault> {
    const address = await vaultAddress();
    const url = `http://${address}`;
    const admin = new Terminal({ ...variables, VAULT_ADDR: url, VAULT_TOKEN: 'root' });
    const argv = commandWith('vault server').replace('127.0.0.1:8200', address).split(' ');
    await startService(argv, 'Development mode should NOT', { ...admin.env, SSL_CERT_FILE: publicCa });
    return new Vault(url, admin, publicCa !== undefined);
  }

  pin(certificate: string): void {
    writeFileSync(join(this.admin.folder, 'kms-ca.pem'), certificate);
  }

  /** Steps 2 and 3 of the guide. */
  async setUp({ appId, composeHash }: Guest): Promise<void> {
    const expected = { appId, composeHashes: [composeHash], osImages: [IMAGE.toString('hex')] };
    writeFileSync(join(this.admin.folder, 'expect.json'), JSON.stringify(expected));
    writeFileSync(join(this.admin.folder, 'role.jq'), fileOf('role.jq'));
    await this.admin.run(commandWith('vault auth enable'));
    await this.writeConfiguration();
    const role = blocksOf(PAGE, '3. Give the application a role', '4. Read the secret').flatMap(examplesOf);
    for (const { command } of role) await this.admin.run(command);
  }

  async writeConfiguration(): Promise<void> {
    const command = commandWith('auth/dstack/config');
    await this.#inTurn(() =>
      this.admin.run(this.#isStatic ? command.replace(/oidc_discovery_ca_pem=\S+/, '') : command),
    );
  }

  /** Vault 2.0.1 panics in a login during which its configuration is written, and drops that connection. */
  #inTurn<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#last.then(step);
    this.#last = result.catch(() => undefined);
    return result;
  }

  /** @returns Vault's own token */
  async login(jwt: string): Promise<string> {
    const body = JSON.stringify({ role: 'shop', jwt });
    const response = await this.#inTurn(() => fetch(`${this.url}/v1/auth/dstack/login`, { method: 'POST', body }));
    if (!response.ok) throw new Error(await response.text());
    return ((await response.json()) as { auth: { client_token: string } }).auth.client_token;
  }

  async read(token: string): Promise<unknown> {
    const response = await fetch(`${this.url}/v1/secret/data/shop`, { headers: { 'x-vault-token': token } });
    if (!response.ok) throw new Error(await response.text());
    return ((await response.json()) as { data: { data: unknown } }).data.data;
  }

  /** Runs the example with nothing but two addresses. @returns all that it prints */
  example({ socket }: Guest, address = this.url): Promise<string> {
    const env = { VAULT_ADDR: address, DSTACK_SIMULATOR_ENDPOINT: socket };
    return new Promise((resolve) => {
      execFile(process.execPath, [join(ROOT, 'examples/vault/read-secret.mjs')], { env }, (_, stdout, stderr) =>
        resolve(stdout + stderr),
      );
    });
  }
}

/** Gets a token and logs in, again and again. No failure is tried again. */
export class Logins {
  readonly failures: string[] = [];
  /** The `kid` of each token that Vault has accepted, by `jti`. */
  readonly #accepted = new Map<unknown, unknown>();
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(vault: Vault, guest: Guest) {
    this.#running = this.#run(vault, guest);
    onTestFinished(() => this.stop());
  }

  get keys(): number {
    return new Set(this.#accepted.values()).size;
  }

  /** Waits for logins with this many more tokens. The second was surely issued after this call. */
  async renewals(count: number): Promise<void> {
    const wanted = this.#accepted.size + count;
    await expect.poll(() => this.failures.length > 0 || this.#accepted.size >= wanted, SOON).toBe(true);
    expect(this.failures).toEqual([]);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async #run(vault: Vault, guest: Guest): Promise<void> {
    for (; !this.#isStopped; await delay(50)) {
      try {
        const token = await tokenOf(guest, vault.url);
        await vault.login(token);
        this.#accepted.set(decodeJwt(token).jti, decodeProtectedHeader(token).kid);
      } catch (error) {
        this.failures.push(String(error));
      }
    }
  }
}
