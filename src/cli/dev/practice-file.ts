import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { replaceFile } from '../shared/development/folder.ts';

export interface PracticeReplica {
  readonly name: string;
  readonly port: number;
  readonly adminPort: number;
}

export const replicaTable = ({ name, port, adminPort }: PracticeReplica): string => `
[[replica]]
name = "${name}"
url = "https://localhost:${port}"
admin = "https://localhost:${adminPort}"
`;

/** Writes the keys of two holders to `holders/`, and returns a fleet.toml without replicas. */
export async function practiceFile(directory: string, policyUrl: string, issuer: string): Promise<string> {
  mkdirSync(join(directory, 'holders'), { recursive: true, mode: 0o700 });
  const holder = async (name: string): Promise<string> => {
    const identity = await generateX25519Identity();
    replaceFile(join(directory, 'holders', `${name}.key`), `${identity}\n`, 0o600);
    return `{ name = "${name}", recipient = "${await identityToRecipient(identity)}" }`;
  };
  return `# A fleet for practice (docs/reference/fleet-file.md). Edit it as you would a real one.
policy = "policy.json"

[machine]
simulated = true
# Nothing is pulled. Change the digest to practise an upgrade.
image = "registry.example.com/dstack-kms@sha256:${'1'.repeat(64)}"

[settings.core]
auth_api.webhook.url = "${policyUrl}"
identity.issuer = "${issuer}"
backup.threshold = 2
backup.holders = [
  ${await holder('alice')},
  ${await holder('bob')},
]
`;
}
