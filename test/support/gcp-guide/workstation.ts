// The folder of a fleet on Google Cloud, without a cloud. It can describe machines, but deploys none.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { composeFile } from '../../../src/cli/fleet/machines/machine-files.ts';
import { readFleetFile } from '../../../src/cli/shared/fleet-file/fleet-file.ts';
import { DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';
import { DSTACK } from '../bin/command.ts';
import { filled } from '../deploy/filled-template.ts';
import { blocksOf, examplesOf } from '../page.ts';

const ROOT = resolve(import.meta.dirname, '../../..');
export const GCP = 'docs/guides/gcp.md';

const SHELL = `set -o pipefail; PROJECT=${DEVELOPMENT_GCP_PROJECT}
dstack() { '${process.execPath}' '${DSTACK}' "$@"; }
dstack-cloud() { '${process.execPath}' '${ROOT}/test/support/machine/cloud/laptop/dstack-cloud.ts' "$@"; }
`;

const FLEET_FILE = `gcp = { project = "my-kms", domain = "example.com", allow_from = ["203.0.113.7"] }
machine = { image = "registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}", os_image = "dstack-0.6.9" }
replica = [{ name = "kms-1", zone = "us-central1-a" }]

[settings.core]
auth_api.webhook.url = "https://policy.example.com:8443"
auth_api.insecure_allow_public_cas = true
backup.threshold = 2
backup.holders = [
  { name = "security", recipient = "<public key of security>" },
  { name = "escrow", recipient = "<public key of escrow>" },
]
`;

export class Workstation {
  readonly folder = mkdtempSync(join(tmpdir(), 'cloud-'));
  /** The root public key that new machines pin. */
  root: string | null = null;
  /** Further lines of `[settings.core]`. */
  settings = '';
  readonly #fleetFile: string;

  /** It ends with the test. @param holders the placeholders of the holders' public keys, with their values */
  constructor(holders: Readonly<Record<string, string>> = {}) {
    onTestFinished(() => rmSync(this.folder, { recursive: true }));
    this.#fleetFile = filled(FLEET_FILE, holders);
    this.write('gcp.json', JSON.stringify({ version: 1, project: 'my-kms', number: String(DEVELOPMENT_GCP_PROJECT) }));
    this.write('.config/dstack-cloud/config.json', JSON.stringify({ image_search_paths: ['~'] }));
  }

  /** The Compose file that the fleet would now give a new replica. */
  describe(): string {
    this.write('fleet.toml', this.#fleetFile + this.settings);
    const fleet = readFleetFile(this.path('fleet.toml'));
    const facts = { tokenHash: '0'.repeat(64), expectedRoot: this.root, peers: [] };
    return fleet.replicas.map((entry) => composeFile(fleet, entry, facts)).join('');
  }

  path(name: string): string {
    return join(this.folder, name);
  }

  read(name: string): string {
    return readFileSync(this.path(name), 'utf8');
  }

  write(name: string, content: string | Uint8Array): void {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), content);
  }

  /** In a new terminal. Rejects if the commands fail. */
  async run(commands: string): Promise<string> {
    const env = { ...process.env, HOME: this.folder, TMPDIR: this.folder };
    return (await promisify(execFile)('bash', ['--norc', '-c', SHELL + commands], { cwd: this.folder, env })).stdout;
  }

  /** Runs the first block below this heading of the page on Google Cloud. */
  follow(heading: string): Promise<string> {
    const commands = blocksOf(GCP, heading).slice(0, 1).flatMap(examplesOf);
    return this.run(commands.map(({ command }) => command).join(' &&\n'));
  }
}
