// Calls that never pause while certificates are renewed, retired and ended. The test must fake `setTimeout` and `Date`.
import { X509Certificate } from 'node:crypto';
import { vi } from 'vitest';
import { type Application, newCa, newSvid, type SvidWanted } from './svid-agent.ts';
import { until } from './tls-protocols.ts';

const CALLERS = 8;
const STEP_MS = 5 * 60_000;
/** An agent renews after half of the lifetime, which is an hour. */
const STEPS_PER_RENEWAL = 6;

export const FAKED: Parameters<typeof vi.useFakeTimers>[0] = { toFake: ['setTimeout', 'clearTimeout', 'Date'] };

export const serialOf = ({ tls }: Application): string => new X509Certificate(tls.pem().cert).serialNumber;

export async function renew(application: Application, wanted: SvidWanted = {}): Promise<void> {
  const svid = newSvid(application.tls.spiffe_id.slice(-40), wanted);
  application.agent.send(svid);
  await until(() => application.tls.ready && serialOf(application) === svid.serial);
}

/** The application then trusts only a CA that nobody else has. */
export const leaveTheDomain = (application: Application): Promise<void> => renew(application, { ca: newCa() });

/**
 * Lets two hours pass, with three renewals, so that each of the first three certificates ends.
 * @returns the errors of the calls that failed
 */
export async function failuresAcrossRenewals(
  applications: readonly Application[],
  call: () => Promise<unknown>,
  afterRenewal: () => Promise<void> = () => Promise.resolve(),
): Promise<unknown[]> {
  const failures: unknown[] = [];
  const ended = Array.from({ length: CALLERS }, () => 0);
  let step = 0;
  const isOver = (): boolean => step > 4 * STEPS_PER_RENEWAL || failures.length > 0;
  const callers = ended.map(async (_, caller) => {
    for (; !isOver(); ended[caller] = Number(ended[caller]) + 1)
      await call().catch((error: unknown) => failures.push(error));
  });
  // No call is open for more than one step, as no ordinary call takes minutes.
  async function callsGoOn(): Promise<void> {
    const before = [...ended];
    await until(() => {
      vi.advanceTimersByTime(5);
      return failures.length > 0 || ended.every((count, caller) => count >= Number(before[caller]) + 2);
    });
  }

  await callsGoOn();
  for (step = 1; !isOver(); step++) {
    vi.advanceTimersByTime(STEP_MS);
    if (step % STEPS_PER_RENEWAL === 0 && step <= 3 * STEPS_PER_RENEWAL) {
      for (const application of applications) await renew(application);
      await afterRenewal();
    }
    await callsGoOn();
  }
  await Promise.all(callers);
  return failures;
}
