import type { Format, WatchedJsonFile } from '../../../lib/config/watched-json-file.js';
import { isJsonObject } from '../../../lib/encoding/json-fields.js';
import { PolicyWentBack } from '../../../lib/errors/policy-error.js';
import type { Log } from '../../../lib/log/log.js';
import {
  goesBack,
  lackOf,
  NO_REVISION,
  withLostRevision,
  type Revision,
  revisionOf,
} from '../../authorization/revision.js';
import { mayDescendFrom } from './lineage.js';
import type { PolicyParts } from './policy-format.js';

interface Origin {
  readonly revision: Revision;
  readonly follows: (earlier: Revision) => boolean;
}

/** A policy file that only goes forward while this process runs. One that goes back counts as a file that cannot be used. */
export class NumberedFile {
  readonly file: WatchedJsonFile<PolicyParts>;
  #newest: Origin = { revision: NO_REVISION, follows: mayDescendFrom(null) };
  /** Where the last valid version of each part is from. */
  readonly #origins = new Map<string, Origin>();
  #refused: PolicyParts | null = null;

  constructor(
    watch: (format: Format<PolicyParts>) => WatchedJsonFile<PolicyParts>,
    format: Format<PolicyParts>,
    log: Pick<Log, 'info'>,
  ) {
    this.file = watch({
      ...format,
      understand: (json, conflicts) => {
        const understood = format.understand(json, conflicts);
        // `{}` allows nothing, and is the way to stop all releases at once.
        const isEmpty = isJsonObject(json) && Object.keys(json).length === 0;
        if (isEmpty) {
          for (const name of validNames(understood.parts)) this.#origins.delete(name);
          this.#refused = null;
        }
        if (isEmpty || understood.parts === format.nothing) return understood;
        const [before, revision, follows] = [this.#newest.revision, revisionOf(json), mayDescendFrom(json)];
        if (goesBack(before, revision) || (revision.number > before.number && !follows(before))) {
          this.#refused = understood.parts;
          const text = withLostRevision(`the policy file ${lackOf(before, revision)}`, before);
          throw new PolicyWentBack('BACKEND_ANSWER_INVALID', text);
        }
        if (revision.number > before.number) log.info({ revision: revision.number }, 'the policy has a new revision');
        this.#newest = { revision, follows };
        this.#refused = null;
        for (const name of validNames(understood.parts)) this.#origins.set(name, this.#newest);
        return understood;
      },
    });
  }

  /** That of the oldest part in the last reading of `file`. A part of an old copy must not pass under a newer number. */
  get revision(): Revision {
    return this.#oldest.revision;
  }

  /** The last revision that was read, while the file is refused for lacking it. */
  get missed(): Revision | null {
    return this.file.missingSeconds > 0 && this.file.problem instanceof PolicyWentBack ? this.#newest.revision : null;
  }

  /** The content that was last refused for its revision, until other content is accepted. */
  get refused(): PolicyParts | null {
    return this.#refused;
  }

  /** Whether that reading may descend from an earlier revision. */
  get follows(): (earlier: Revision) => boolean {
    return this.#oldest.follows;
  }

  get #oldest(): Origin {
    return this.file.lent
      .flatMap((name) => this.#origins.get(name) ?? [])
      .reduce((a, b) => (b.revision.number < a.revision.number ? b : a), this.#newest);
  }
}

function validNames(parts: PolicyParts): readonly string[] {
  return Object.entries(parts).flatMap(([name, part]) => (part === null ? [] : [name]));
}
