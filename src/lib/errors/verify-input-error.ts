import { DstackError } from './base.ts';

/** The command was used wrongly, a file it needs cannot be read (exit code 2), or a server gives no evidence (3). */
export class VerifyInputError extends DstackError<'INPUT_UNREADABLE' | 'USAGE' | 'UNAVAILABLE'> {}
