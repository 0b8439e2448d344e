import { DstackError } from './base.ts';

/** Why a command did not do its work; decides its exit status. */
export type CommandErrorCode =
  /** It was used wrongly. */
  | 'USAGE'
  /** A service refused it. */
  | 'REFUSED'
  /** No service answers, or not yet. */
  | 'UNAVAILABLE';

export class CommandError extends DstackError<CommandErrorCode> {}
