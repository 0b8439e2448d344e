import { dirname } from 'node:path';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';
import { type AppCompose, MAX_COMPOSE_BYTES, parseAppCompose } from '../../../guest-agent/app-compose.ts';
import { readNamed } from '../../run-command.ts';
import { type ComposeSource, readDockerCompose } from '../compose/docker-compose.ts';
import { makeManifest, readPrevious } from './manifest.ts';
import { readSettings } from './settings.ts';

/**
 * Reads an `app-compose.json` as it is, and converts a Docker Compose file as `dstack init` does.
 * @param pinFor chooses the KMS root of a Docker Compose file
 */
export function readComposeFile(file: string, pinFor: (compose: ComposeSource) => string): AppCompose {
  const bytes = readWholeFileSync(file, MAX_COMPOSE_BYTES);
  if (file.endsWith('.json')) return parseAppCompose(bytes, undefined, file);
  const docker = readNamed(file, () => readDockerCompose(bytes));
  const settings = readSettings(dirname(file));
  const keyProvider = settings.members.key_provider ?? 'kms';
  const keys = { keyProvider, kmsRoot: keyProvider === 'kms' ? pinFor(docker) : null };
  return parseAppCompose(Buffer.from(makeManifest(docker, settings, readPrevious(dirname(file)), keys).text));
}
