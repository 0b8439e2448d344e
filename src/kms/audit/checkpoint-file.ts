import { join } from 'node:path';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import type { CheckpointMemory, KnownLogs } from './peer-alarms.ts';
import { checkpointJson, MAX_PEER_CHECKPOINTS, readCheckpoint } from './read-checkpoint.ts';

const MAX_BYTES = 256 * 1024;
const NOTHING_KNOWN: KnownLogs = { checkpoints: [], broken: [] };

/** `peers.json` beside the log: in the form of GetMeta, so that `dstack audit verify --checkpoint` reads it too. */
export function checkpointFile(directory: string): CheckpointMemory {
  const path = join(directory, 'peers.json');
  const files = new DurableFiles();
  return {
    async load() {
      const bytes = await readFileBounded(path, MAX_BYTES);
      if (bytes === null) return NOTHING_KNOWN;
      const refuse = (detail: string): Error => new KeyStoreError('STORE_MALFORMED', detail);
      const fields = JsonFields.parse(bytes.toString('utf8'), path, null, refuse);
      const added = (name: string): readonly JsonFields[] => fields.objects(name, MAX_PEER_CHECKPOINTS, 'optional');
      return {
        checkpoints: fields.objects('peer_audit_checkpoints', MAX_PEER_CHECKPOINTS).map(readCheckpoint),
        broken: fields.strings('broken', MAX_PEER_CHECKPOINTS),
        places: added('places').map((address) => ({
          url: address.string('url'),
          log: address.string('log'),
          isShared: address.boolean('shared', false),
        })),
        replaced: added('replaced').map((entry) => ({ log: entry.string('log'), by: entry.string('by') })),
        successors: added('successors').map(readCheckpoint),
      };
    },
    save: ({ checkpoints, broken, places = [], replaced = [], successors = [] }) => {
      const content = {
        peer_audit_checkpoints: checkpoints.map(checkpointJson),
        broken,
        places: places.map(({ url, log, isShared }) => ({ url, log, shared: isShared })),
        replaced,
        successors: successors.map(checkpointJson),
      };
      return files.replace(path, `${JSON.stringify(content)}\n`, 0o644);
    },
  };
}

export const NO_CHECKPOINT_FILE: CheckpointMemory = { load: async () => NOTHING_KNOWN, save: async () => undefined };
