// A folder of `dstack dev --replicas` among the stored files, and what its operator does there.
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { type Checkout, curl, readJson } from './checkout.ts';
import { getKey, withDev } from './services.ts';

/** Machines measure their addresses, so a stored fleet cannot move. The system and the tests hand out none of these. */
const FIRST_PORT = 11_401;
const LOCK_PORT = FIRST_PORT - 2;
const ADMIN_OFFSET = 1000;
const WAIT_MS = 600_000;
/** Of a fleet's policy service. Listen there only within `withFleetPorts`. */
export const POLICY_ADDRESS = `127.0.0.1:${FIRST_PORT - 1}`;

/** Replicas are named by a letter, which decides their ports. */
const portOf = (letter: string): number => FIRST_PORT + 'abcdefgh'.indexOf(letter);
export const urlOf = (letter: string): string => `https://localhost:${portOf(letter)}`;
export const adminOf = (letter: string): string => `https://localhost:${portOf(letter) + ADMIN_OFFSET}`;
export const replicaTable = (letter: string): string =>
  `\n[[replica]]\nname = "kms-${letter}"\nurl = "${urlOf(letter)}"\nadmin = "${adminOf(letter)}"\n`;

/** Two applications. Each version has a client with the name `<application>-<version>`. */
export const APPS = { staying: 'a1'.repeat(20), marked: 'b2'.repeat(20) } as const;
export const hashOf = (client: string): string => createHash('sha256').update(client).digest('hex');

export async function until(what: string, attempt: () => Promise<unknown>): Promise<void> {
  for (const deadline = performance.now() + WAIT_MS; ; await delay(250))
    try {
      return void (await attempt());
    } catch (cause) {
      if (performance.now() > deadline) throw new Error(`waited in vain for ${what}`, { cause });
    }
}

/** Two runs on one machine take turns. */
export async function withFleetPorts(work: () => Promise<void>): Promise<void> {
  const lock = createServer();
  await until(`port ${LOCK_PORT}`, () => once(lock.listen(LOCK_PORT, '127.0.0.1'), 'listening'));
  await work().finally(() => lock.close());
}

export class PracticeFleet {
  readonly folder: string;
  readonly #commands: Checkout;

  constructor(folder: string, commands: Checkout) {
    this.folder = folder;
    this.#commands = commands;
  }

  /** Runs `work` while the machines, their host and the policy service are those of `services`. */
  running(services: Checkout, work: () => Promise<void>): Promise<void> {
    const options = `--replicas 2 --kms-port ${FIRST_PORT}`;
    return withFleetPorts(() => withDev(services, { folder: this.folder, options }, work));
  }

  run(words: string, status: number | readonly number[] = 0): Promise<string> {
    return this.#commands.dstack(`fleet ${words} --file ${this.folder}/fleet.toml`, status);
  }

  editPolicy(words: string): Promise<string> {
    return this.#commands.dstack(`policy ${words} --policy ${this.folder}/policy.json`);
  }

  allow(app: keyof typeof APPS, version: number): Promise<string> {
    return this.editPolicy(`allow --app-id ${APPS[app]} --compose-hash ${hashOf(`${app}-${version}`)}`);
  }

  /** Runs a command against the admin port of a replica. */
  administer(letter: string, words: string, status = 0): Promise<string> {
    const token = String(globSync(`${this.folder}/secrets/admin-*.token`).toSorted().at(-1));
    const env = { DSTACK_KMS_ADMIN_TOKEN: readFileSync(token, 'utf8').trim() };
    return this.#commands.dstack(
      `${words} --admin ${adminOf(letter)} --root-ca ${this.folder}/kms-ca.pem`,
      status,
      env,
    );
  }

  removeReplicas(): void {
    const file = `${this.folder}/fleet.toml`;
    writeFileSync(file, readFileSync(file, 'utf8').replace(/\n\[\[replica\]\][^]*/, ''));
  }

  /** Adds replicas to the file, describes them with that command, and waits until they have booted. */
  async addReplicas(letters: readonly string[], command: string): Promise<void> {
    appendFileSync(`${this.folder}/fleet.toml`, letters.map(replicaTable).join(''));
    // The practice host can boot a machine so soon that `apply` joins it in the same run.
    await this.run(command, command === 'apply' ? [0, 4] : 4);
    for (const letter of letters) {
      const waiting = (): Promise<string> => curl(`-f http://localhost:${portOf(letter)}/health`);
      const joined = (): Promise<string> => curl(`-fk ${urlOf(letter)}/health`);
      await until(`kms-${letter}`, () => waiting().catch(joined));
    }
  }

  /** The key that a client gets from a replica with its epochs, or the code of the refusal. */
  async keyOf(letter: string, client: string): Promise<object> {
    const {
      key,
      root_epoch: root = 0,
      app_epoch: app = 0,
      code,
    } = await getKey(urlOf(letter), client, {}, this.folder);
    return key === undefined ? { code } : { key, root, app };
  }

  /** The digest of every file of the machines, and the measurements in the policy. */
  machines(): object {
    const files = globSync(['machines/*/*', 'retired/*/*'], { cwd: this.folder }).toSorted();
    return {
      files: Object.fromEntries(files.map((file) => [file, hashOf(readFileSync(`${this.folder}/${file}`, 'utf8'))])),
      listed: readJson(`${this.folder}/policy.json`).kms.mrAggregated,
    };
  }
}
