import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { DstackError as ClientError } from '../../../sdk/typescript/src/index.ts';
import { DstackError, messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { TrialStatus } from '../kms/check/trial.ts';

export type Subject = 'configuration' | 'devices' | 'agent' | 'evidence' | 'collateral' | 'clock' | 'KMS' | 'identity';

/** The result of one check. */
export interface Finding {
  readonly subject: Subject;
  readonly status: TrialStatus | 'not checked';
  readonly says: string;
  /** Of a failure. */
  readonly code?: string;
  readonly remedy?: string;
  /** True when `says` is known to quote no configuration and no service's answer, either of which may hold a secret. */
  readonly isPublic?: boolean;
}

export function failure(subject: Subject, error: unknown, remedy: string, says = messageChain(error)): Finding {
  return { subject, status: 'failed', says, code: codeOf(error), remedy };
}

export function notChecked(subject: Subject, says: string): Finding {
  return { subject, status: 'not checked', says, isPublic: true };
}

export function codeOf(error: unknown): string {
  const code = error instanceof DstackError || error instanceof ClientError ? String(error.code) : '';
  // The SDK passes on whatever an agent calls its code.
  return /^[A-Z][A-Z0-9_]{0,47}$/.test(code) ? code : 'UNKNOWN';
}

/** Gives up on work that may never end. @throws CommandError UNAVAILABLE */
export function within<T>(ms: number, what: string, work: Promise<T>): Promise<T> {
  return withTimeLimit(work, ms, () =>
    Promise.reject(new CommandError('UNAVAILABLE', `${what} took more than ${ms / 1000} s`)),
  );
}

/** People paste the output into tickets, so URLs lose their user, password and query. */
export function withoutCredentials(text: string): string {
  return text.replaceAll(/(:\/\/)[^\s/]*@/g, '$1').replaceAll(/(:\/\/[^\s?#]*)[?#]\S*?(?=[:,]?(\s|$))/g, '$1');
}
