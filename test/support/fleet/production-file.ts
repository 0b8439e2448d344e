import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { POLICY_PINS } from '../deploy/policy-pins.ts';
import { OS_IMAGES } from '../machine/os-images.ts';

export const PROVIDER = 'ab'.repeat(32);

export const PRODUCTION_FLEET = `# The KMS of example.com.
policy = "policy.json"

[machine]
image = "registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}"
os_image = "dstack-0.6.9"
key_provider = "${PROVIDER}"
cpus = 4
memory = "4G"
qemu = "9.2.1"

[settings.core]
auth_api.webhook.url = "https://policy.example.com"
auth_api.webhook.ca = "${POLICY_PINS}"
site_name = "ours"

[[replica]]
name = "kms-a"
url = "https://kms-a.example.com:12001"
admin = "https://admin-a.example.com:13001"

[[replica]]
name = "kms-b"
url = "https://kms-b.example.com:12002"
admin = "https://kms-b.example.com:13002"
`;

/** Writes a fleet.toml into a new folder, beside its policy and its OS image. */
export function writeFleet(text: string | Uint8Array = PRODUCTION_FLEET): string {
  const directory = mkdtempSync(join(tmpdir(), 'fleet-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, 'dstack-0.6.9'));
  for (const [name, content] of Object.entries(OS_IMAGES['dstack-0.6.9'].files))
    writeFileSync(join(directory, 'dstack-0.6.9', name), content);
  writeFileSync(join(directory, 'policy.json'), '{}');
  writeFileSync(join(directory, 'fleet.toml'), text);
  return join(directory, 'fleet.toml');
}
