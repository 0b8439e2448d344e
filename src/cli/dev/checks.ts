import { isDeepStrictEqual } from 'node:util';
import type { CompleteResponse, SessionClient } from './http.ts';
import { ok } from './responses.ts';

/** Has a client closed after the last check. */
export type Keep = <T extends Pick<SessionClient, 'close'>>(client: T) => T;

/** By name, which is a line in the summary. */
export type Checks = Record<string, () => Promise<void>>;

export function expectEqual(got: unknown, want: unknown, what: string): void {
  if (!isDeepStrictEqual(got, want))
    throw new Error(`${what}: got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`);
}

export function expectTrue(holds: boolean, what: string): void {
  if (!holds) throw new Error(what);
}

/** The JSON of a response with status 200. */
export function success(response: CompleteResponse): Record<string, unknown> {
  return ok(response).json();
}

/** Expects a refusal over prpc: status 400 and the documented code (spec/api.md section 2.1). */
export function expectPrpcRefusal(response: CompleteResponse, code: string): void {
  expectEqual(response.status, 400, 'status');
  expectEqual(response.json()['code'], code, 'code');
}

/** Expects a refusal over Connect: the Connect code, and ours in the detail. */
export function expectConnectRefusal(response: CompleteResponse, connectCode: string, code: string): void {
  const error = response.json();
  expectEqual(error['code'], connectCode, 'Connect code');
  const [detail] = error['details'] as { type: string; value: string }[];
  expectEqual(detail?.type, 'dstack.errors.v1.ErrorDetail', 'detail type');
  // ErrorDetail is one string, field 1 (proto/dstack/errors/v1/errors.proto).
  const bytes = Buffer.from(detail?.value ?? '', 'base64');
  expectEqual(bytes.subarray(2).toString('utf8'), code, 'code in the detail');
}

/** Runs the checks in order, printing a line for each, and stops at the first failure. */
export async function runChecks(checks: Checks, say: (line: string) => void): Promise<void> {
  for (const [name, run] of Object.entries(checks)) {
    try {
      await run();
    } catch (cause) {
      throw new Error(`${name}: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
    }
    say(`ok  ${name}`);
  }
}
