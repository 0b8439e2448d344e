import { DstackError } from './base.js';

/** The command was used wrongly, or a file it needs cannot be read: exit code 2. */
export class VerifyInputError extends DstackError<'INPUT_UNREADABLE' | 'USAGE'> {}
