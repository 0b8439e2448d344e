import { afterEach, describe, expect, test } from 'vitest';
import { ThreadResponder } from '../../../src/verifier/pool/thread-responder.ts';
import {
  createThreadedVerifier,
  type ThreadedVerifier,
  type ThreadLimits,
} from '../../../src/verifier/pool/threaded-verifier.ts';
import type { CertificateFetcher } from '../../../src/attestation/certificate-fetcher.ts';
import type { CollateralGetter } from '../../../src/attestation/collateral.ts';
import { collateralRequestOf } from '../../../src/attestation/dcap/pck-chain.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import type { Attestation } from '../../../src/attestation/evidence/attestation.ts';
import type { VerifiedAttestation } from '../../../src/attestation/evidence/verified.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import type { SentEvidence } from '../../../src/attestation/ra-tls/sent-evidence.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../../src/attestation/wire/strip.ts';
import { DstackError, messageChain } from '../../../src/lib/errors/base.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import {
  evidenceCertificates,
  evidenceCollateral,
  evidenceIndex,
  evidenceRoots,
} from '../../support/attestation/evidence-index.ts';
import { vector } from '../../support/vectors.ts';

const LIMITS: ThreadLimits = { threads: 2, jobsPerThread: 4, workingPerThread: 2, queued: 64, deadlineMs: 15_000 };
const started: ThreadedVerifier[] = [];
afterEach(async () => {
  await Promise.all(started.splice(0).map((verifier) => verifier.close()));
});

const parts = { roots: evidenceRoots, certificates: evidenceCertificates(), clock: () => evidenceIndex.made_at };

function threaded(
  collateral: CollateralGetter = evidenceCollateral(),
  limits: Partial<ThreadLimits> = {},
): ThreadedVerifier {
  const verifier = createThreadedVerifier({ ...parts, collateral }, { ...LIMITS, ...limits });
  started.push(verifier);
  return verifier;
}

const attestationOf = (file: string): Attestation => decodeAttestation(vector(`evidence/${file}`));
const tdx = attestationOf('tdx.bin');
const quote = parseQuote(tdx.platform.kind === 'tdx' ? tdx.platform.quote : new Uint8Array());

async function outcome(work: Promise<VerifiedAttestation>): Promise<unknown> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof DstackError)) throw error;
    return { class: error.name, code: error.code, text: messageChain(error) };
  }
}

const code = (name: string, expected: string) => expect.objectContaining({ name, code: expected });
const never: CollateralGetter = { getCollateral: () => new Promise(() => undefined) };

describe('a storm', () => {
  test('of every recorded evidence at once has the verdicts of one after the other', async () => {
    const inline = createAttestationVerifier({ ...parts, collateral: evidenceCollateral() });
    const verifier = threaded();
    const attestations = evidenceIndex.cases.map(({ file }) => attestationOf(file));
    const together = await Promise.all(attestations.map((attestation) => outcome(verifier.verify(attestation))));
    for (const [i, attestation] of attestations.entries()) {
      expect(together[i], evidenceIndex.cases[i]?.file).toEqual(await outcome(inline.verify(attestation)));
    }
  });

  test('is sent collateral once, and again when there is another edition', async () => {
    const given = await evidenceCollateral().getCollateral(collateralRequestOf(quote));
    let current = given;
    const answers = new ThreadResponder({
      collateral: { getCollateral: async () => current },
      certificates: evidenceCertificates(),
    });
    const ask = (held: number | null) =>
      answers.respondTo({ of: 'collateral', request: collateralRequestOf(quote), held, genuine: true });
    expect(await ask(null)).toEqual({ of: 'collateral', edition: 1, collateral: given });
    current = { ...given };
    expect(await ask(1)).toEqual({ of: 'collateral', edition: 1, collateral: null });
    current = { ...given, tcbInfo: `${given.tcbInfo} ` };
    expect(await ask(1)).toEqual({ of: 'collateral', edition: 2, collateral: current });
    expect(await ask(2)).toEqual({ of: 'collateral', edition: 2, collateral: null });
  });
});

test('a thread that has just been given collateral verifies without asking again', async () => {
  const kept = evidenceCollateral();
  const asked: number[] = [];
  const counting: CollateralGetter = {
    getCollateral: (request) => (asked.push(performance.now()), kept.getCollateral(request)),
  };
  const verifier = threaded(counting, { threads: 1 });
  for (let at = 0; at < 10; at++) await expect(verifier.verify(tdx)).resolves.toMatchObject({ variant: 'dstack-tdx' });
  // It asks again after a second, which can pass on a busy machine.
  expect(asked).not.toEqual([]);
  expect(asked.filter((time, at) => time - (asked[at - 1] ?? -Infinity) < 1_000)).toEqual([]);
});

describe('evidence as others sent it', () => {
  const sentOf = (file: string): SentEvidence => ({
    evidence: { kind: 'versioned', attestation: vector(`evidence/${file}`) },
    reportData: attestationOf(file).stack.reportData,
    sender: 'peer',
  });

  test('has the verdict it would have had here, and comes back without what a certificate leaves out', async () => {
    const verifier = threaded();
    const inline = createAttestationVerifier({ ...parts, collateral: evidenceCollateral() });
    for (const { file } of evidenceIndex.cases) {
      const expected = await outcome(inline.verify(attestationOf(file)));
      const known =
        expected instanceof Object && 'attestation' in expected
          ? { ...expected, attestation: stripForCertificate(attestationOf(file)) }
          : expected;
      expect(await outcome(verifier.verify(sentOf(file))), file).toEqual(known);
    }
    await expect(verifier.verify({ ...sentOf('tdx.bin'), reportData: new Uint8Array(64) })).rejects.toThrow(
      code('VerificationError', 'REPORT_DATA_MISMATCH'),
    );
  });

  test('has what it needs looked up in the name of its sender', async () => {
    const senders = new Set<unknown>();
    const known = evidenceCertificates();
    const certificates: CertificateFetcher = {
      allows: (url) => known.allows(url),
      fetch: (url, kind, sender) => {
        senders.add(sender);
        return known.fetch(url, kind);
      },
    };
    for (const evidence of [sentOf('gcp-tdx.bin'), attestationOf('gcp-tdx.bin')]) {
      const verifier = createThreadedVerifier({ ...parts, collateral: evidenceCollateral(), certificates }, LIMITS);
      started.push(verifier);
      await expect(verifier.verify(evidence)).resolves.toMatchObject({ variant: 'dstack-gcp-tdx' });
    }
    expect([...senders]).toEqual(['peer', null]);
  });

  test('waits for one piece of another sender at most, however much that one has sent before', async () => {
    const answering = new URL(
      `data:text/javascript,${encodeURIComponent(`
      import { parentPort } from 'node:worker_threads';
      const error = { type: 'VerificationError', code: 'ATTESTATION_MALFORMED', message: '', fields: {}, cause: null };
      parentPort.on('message', ({ job }) => parentPort.postMessage({ kind: 'refused', job, error }));`)}`,
    );
    const verifier = createThreadedVerifier(
      { ...parts, collateral: never },
      { ...LIMITS, threads: 1, jobsPerThread: 1, workingPerThread: 1 },
      answering,
    );
    started.push(verifier);
    const order: string[] = [];
    const send = (sender: string): Promise<unknown> =>
      verifier.verify({ ...sentOf('tdx.bin'), sender }).catch(() => order.push(sender));
    await Promise.all([...Array.from({ length: 20 }, () => send('much')), send('little')]);
    expect(order.indexOf('little')).toBe(1);
  });

  test('reaches a thread unread', async () => {
    const repeating = new URL(
      `data:text/javascript,${encodeURIComponent(`
      import { parentPort } from 'node:worker_threads';
      parentPort.on('message', ({ job, evidence: { evidence } }) => {
        const error = { type: 'VerificationError', code: 'ATTESTATION_MALFORMED', message: Buffer.from(evidence.attestation).toString(), fields: {}, cause: null };
        parentPort.postMessage({ kind: 'refused', job, error });
      });`)}`,
    );
    const verifier = createThreadedVerifier({ ...parts, collateral: never }, LIMITS, repeating);
    started.push(verifier);
    const sent = {
      evidence: { kind: 'versioned', attestation: Uint8Array.from(Buffer.from('no attestation')) },
      reportData: new Uint8Array(64),
      sender: 'peer',
    } as const;
    await expect(verifier.verify(sent)).rejects.toThrow('no attestation');
  });
});

describe('collateral that would have to be fetched', () => {
  const fetched = (): { readonly verifier: ThreadedVerifier; readonly fetches: () => number } => {
    let count = 0;
    const kept = evidenceCollateral();
    const verifier = threaded({
      async getCollateral(request, genuine) {
        genuine?.();
        count++;
        return kept.getCollateral(request);
      },
    });
    return { verifier, fetches: () => count };
  };

  test('is fetched for a quote that is genuine', async () => {
    const { verifier, fetches } = fetched();
    await expect(verifier.verify(tdx)).resolves.toMatchObject({ variant: 'dstack-tdx' });
    expect(fetches()).toBe(1);
  });

  test('is not fetched for one that nobody signed', async () => {
    const { verifier, fetches } = fetched();
    if (tdx.platform.kind !== 'tdx') throw new Error('not of TDX');
    const changed = Uint8Array.from(tdx.platform.quote);
    changed[600] = (changed[600] ?? 0) ^ 1;
    const forged: Attestation = { ...tdx, platform: { ...tdx.platform, quote: changed } };
    await expect(verifier.verify(forged)).rejects.toThrow(code('VerificationError', 'QUOTE_SIGNATURE_INVALID'));
    expect(fetches()).toBe(0);
  });

  test('is not fetched for a genuine quote somebody else sends: it is over other report data', async () => {
    const { verifier, fetches } = fetched();
    const stolen: Attestation = { ...tdx, stack: { ...tdx.stack, reportData: new Uint8Array(64) } };
    await expect(verifier.verify(stolen)).rejects.toThrow(code('VerificationError', 'REPORT_DATA_MISMATCH'));
    expect(fetches()).toBe(0);
  });
});

describe('limits and failures', () => {
  test('collateral that cannot be had is no verdict', async () => {
    const verifier = threaded({
      getCollateral: async () => {
        throw new CollateralError('COLLATERAL_UNAVAILABLE', 'nobody answers');
      },
    });
    await expect(verifier.verify(tdx)).rejects.toThrow(code('CollateralError', 'COLLATERAL_UNAVAILABLE'));
  });

  test('what waits too long is told so', async () => {
    const verifier = threaded(never, { deadlineMs: 300 });
    await expect(verifier.verify(tdx)).rejects.toThrow(code('ServiceError', 'DEADLINE_EXCEEDED'));
  });

  test('what does not fit the queue is told so at once', async () => {
    const verifier = threaded(never, { threads: 1, jobsPerThread: 1, queued: 2 });
    const waiting = [1, 2].map(() => outcome(verifier.verify(tdx)));
    await expect(verifier.verify(tdx)).rejects.toThrow(code('ServiceError', 'RESOURCE_EXHAUSTED'));
    await verifier.close();
    expect((await Promise.all(waiting)).every((result) => result instanceof Object && 'code' in result)).toBe(true);
  });

  /** A thread that follows the instructions in the evidence's configuration. */
  const obeying = new URL(
    `data:text/javascript,${encodeURIComponent(`
    import { parentPort } from 'node:worker_threads';
    const error = { type: 'VerificationError', code: 'RTMR3_MISMATCH', message: '', fields: {}, cause: null };
    const gathered = [];
    parentPort.on('message', ({ job, evidence: { stack: { config } } }) => {
      if (config === 'end') process.exit(3);
      if (config === 'hang') for (;;);
      if (config === 'ask') return parentPort.postMessage({ kind: 'question', question: job, about: { of: 'published', url: 'https://certificates.example/', published: 'crl' } });
      if (config === 'gather' && gathered.push(job) < 20) return;
      for (const done of [...gathered, job]) parentPort.postMessage({ kind: 'refused', job: done, error });
    });`)}`,
  );
  const told = (config: string): Attestation => ({ ...tdx, stack: { ...tdx.stack, config } });

  test.each([
    ['end', 'INTERNAL_ERROR'],
    ['hang', 'DEADLINE_EXCEEDED'],
  ])('a thread that should %s fails its call with %s, and another takes its place', async (what, expected) => {
    const verifier = createThreadedVerifier(
      { ...parts, collateral: never },
      { ...LIMITS, threads: 1, deadlineMs: 2_500 },
      obeying,
    );
    started.push(verifier);
    await expect(verifier.verify(told('work'))).rejects.toThrow(code('VerificationError', 'RTMR3_MISMATCH'));
    await expect(verifier.verify(told(what))).rejects.toThrow(code('ServiceError', expected));
    await expect(verifier.verify(told('work'))).rejects.toThrow(code('VerificationError', 'RTMR3_MISMATCH'));
  });

  test('a thread has no more work before it than it needs, and what waits for an answer is none', async () => {
    const certificates = { allows: () => true, fetch: () => new Promise<never>(() => undefined) };
    const verifier = createThreadedVerifier(
      { ...parts, collateral: never, certificates },
      { ...LIMITS, threads: 1, jobsPerThread: 25, workingPerThread: 3, deadlineMs: 1_000 },
      obeying,
    );
    started.push(verifier);
    const waiting = Array.from({ length: 12 }, () => outcome(verifier.verify(told('ask'))));
    await expect(verifier.verify(told('work'))).rejects.toThrow(code('VerificationError', 'RTMR3_MISMATCH'));
    // The thread answers only when it has 20 jobs, but it is never given more than three at a time.
    const gathering = Array.from({ length: 20 }, () => outcome(verifier.verify(told('gather'))));
    for (const late of await Promise.all([...waiting, ...gathering]))
      expect(late).not.toMatchObject({ code: 'RTMR3_MISMATCH' });
  });

  test('verdicts that come all at once are given at most four a turn of the event loop', async () => {
    const verifier = createThreadedVerifier(
      { ...parts, collateral: never },
      { ...LIMITS, threads: 1, jobsPerThread: 20, workingPerThread: 20 },
      obeying,
    );
    started.push(verifier);
    const given = new Map<number, number>();
    let turn = 0;
    const turning = {
      timer: setImmediate(function next() {
        turn++;
        turning.timer = setImmediate(next);
      }),
    };
    await Promise.all(
      Array.from({ length: 20 }, () =>
        verifier.verify(told('gather')).catch(() => given.set(turn, (given.get(turn) ?? 0) + 1)),
      ),
    );
    clearImmediate(turning.timer);
    expect([...given.values()].reduce((sum, count) => sum + count)).toBe(20);
    expect(Math.max(...given.values())).toBeLessThanOrEqual(4);
  });

  test('an answer that cannot be sent fails its call only', async () => {
    const verifier = threaded({ getCollateral: async () => ({ tcbInfo: () => 0 }) as never }, { threads: 1 });
    await expect(verifier.verify(tdx)).rejects.toThrow(/cloned/);
    await expect(verifier.verify(attestationOf('nitro.bin'))).resolves.toMatchObject({
      variant: 'dstack-nitro-enclave',
    });
  });

  test('after it was closed nothing is verified', async () => {
    const verifier = threaded();
    await verifier.close();
    await expect(verifier.verify(tdx)).rejects.toThrow(code('ServiceError', 'NOT_READY'));
  });
});
