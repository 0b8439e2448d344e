import { ChallengeTags } from '../../src/guest-agent/statement.js';
import { SILENT } from '../../src/lib/log/log.js';

/** Those of an application that cannot reach Tappd. */
export const ordinaryTags = (): ChallengeTags => new ChallengeTags(null, SILENT);
