import { join } from 'node:path';
import { readManifest } from './folder.js';
import { readSettings } from './generated-files.js';
import { valueAt } from './merge-edits.js';

/** Settings by which `dstack dev` finds and registers its services, with the option that chooses each. */
const FIXED: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'kms.toml': { 'rpc.port': '--kms-port', 'core.onboard.port': '--kms-port', 'core.cert_dir': '--dir' },
  'dstack.toml': {
    'external.port': '--agent-port',
    'internal.address': '--dir',
    'default.core.compose_file': '--dir',
    'default.core.simulator.machine': '--platform',
    'default.core.simulator.gpus': '--gpus',
  },
};

/** @throws Error for an edit that contradicts the options of this start */
export function checkFixedSettings(directory: string): void {
  const { settings } = readManifest(directory);
  for (const [name, options] of Object.entries(FIXED)) {
    const path = join(directory, name);
    const documents = [readSettings(path), settings[name]];
    for (const [key, option] of Object.entries(options)) {
      const [found = 'missing', needed] = documents.map((document) =>
        JSON.stringify(valueAt(document, key.split('.'))),
      );
      if (found !== needed)
        throw new Error(
          `${path}: ${key} is ${found}, but this start needs ${needed}. Choose it with ${option}, or undo the edit`,
        );
    }
  }
}
