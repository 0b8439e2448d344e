import type { Format, WatchedJsonFile } from '../../../lib/config/watched-json-file.ts';
import { PolicyWentBack } from '../../../lib/errors/policy-error.ts';
import type { Log } from '../../../lib/log/log.ts';
import {
  goesBack,
  lackOf,
  NO_REVISION,
  withLostRevision,
  type Revision,
  revisionOf,
} from '../../authorization/revision.ts';
import { mayDescendFrom } from './lineage.ts';
import type { PolicyParts } from './policy-format.ts';

/** A policy file that only goes forward while this process runs. One that goes back counts as a file that cannot be used. */
export class NumberedFile {
  readonly file: WatchedJsonFile<PolicyParts>;
  #revision = NO_REVISION;
  #follows = mayDescendFrom(null);

  constructor(
    watch: (format: Format<PolicyParts>) => WatchedJsonFile<PolicyParts>,
    format: Format<PolicyParts>,
    log: Pick<Log, 'info'>,
  ) {
    this.file = watch({
      ...format,
      understand: (json, conflicts) => {
        const understood = format.understand(json, conflicts);
        if (understood.parts === format.nothing) return understood;
        const [before, revision, follows] = [this.#revision, revisionOf(json), mayDescendFrom(json)];
        if (goesBack(before, revision) || (revision.number > before.number && !follows(before))) {
          const text = withLostRevision(`the policy file ${lackOf(before, revision)}`, before);
          throw new PolicyWentBack('BACKEND_ANSWER_INVALID', text);
        }
        if (revision.number > before.number) log.info({ revision: revision.number }, 'the policy has a new revision');
        [this.#revision, this.#follows] = [revision, follows];
        return understood;
      },
    });
  }

  /** The last revision that was accepted. */
  get revision(): Revision {
    return this.#revision;
  }

  /** That revision, while the file is refused for lacking it. */
  get missed(): Revision | null {
    return this.file.fault === 'went-back' ? this.#revision : null;
  }

  /** Whether that revision may descend from an earlier one. */
  get follows(): (earlier: Revision) => boolean {
    return this.#follows;
  }
}
