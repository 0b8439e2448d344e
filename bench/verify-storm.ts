// `npm run bench -- --verify-storm`: verifies evidence of many unknown platforms at once, while /health of the same
// process is measured.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import { createThreadedVerifier, DEFAULT_THREAD_LIMITS } from '../src/verifier/pool/threaded-verifier.js';
import {
  type AttestationVerifier,
  type AttestationVerifierOptions,
  createAttestationVerifier,
} from '../src/attestation/evidence/attestation-verifier.js';
import type { Attestation } from '../src/attestation/evidence/attestation.js';
import { wireFor } from '../src/attestation/wire/decode.js';
import { vendorRoots } from '../src/attestation/roots/vendor-roots.js';
import { createDevelopmentCollateral } from '../src/simulator/tdx/tdx-collateral.js';
import { createDevelopmentTdxPki } from '../src/simulator/tdx/tdx-pki.js';
import { vmConfigOf } from '../src/simulator/tdx/tdx-platform.js';
import { machine } from './fleet.js';
import { probed, spread } from './probed.js';

/** Concurrent calls; a verifier queues up to 1024. */
const AT_ONCE = 600;
const clock = (): number => Date.now() / 1000;
const pki = createDevelopmentTdxPki(new Uint8Array(32).fill(7));
const imageHash = new Uint8Array(32);

/** All platforms share one collateral, valid for the whole storm. */
function options(): AttestationVerifierOptions {
  const collateral = createDevelopmentCollateral(pki, { now: clock() });
  return { roots: { ...vendorRoots(), tdx: pki.root }, clock, collateral: { getCollateral: async () => collateral } };
}

/**
 * Every call comes from another platform, so that no verification finds its certificates or attestation key in a cache.
 */
function evidence(count: number): Attestation[] {
  return Array.from({ length: count }, (_, at) => {
    const domain = machine(pki, at, imageHash);
    const { runtimeEvents } = domain;
    const reportData = new Uint8Array(64).fill(at & 0xff);
    return {
      wire: wireFor(runtimeEvents),
      platform: { kind: 'tdx', ...domain.quoted(reportData) },
      stack: {
        kind: 'dstack',
        reportData,
        runtimeEvents,
        config: vmConfigOf({ vmConfig: null, imageHash }),
        reportDataPayload: null,
      },
    };
  });
}

/** Runs the work while a health endpoint in this process is measured. */
async function storm(work: () => Promise<unknown>): Promise<string> {
  const server = createServer((_, response) => response.end('{}')).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // Keeps the connection open, even if the endpoint was blocked for seconds.
  server.keepAliveTimeout = 0;
  const { tookMs, answers } = await probed(
    [`GET http://127.0.0.1:${(server.address() as AddressInfo).port}/health`],
    work,
  ).finally(() => server.close());
  return `${tookMs.toFixed(0)} ms; /health ${spread(answers[0] ?? [])}`;
}

/**
 * Starts one call in each round of the event loop while fewer than `AT_ONCE` are in flight, like many short
 * connections. Results are not kept.
 */
async function verifyAll(verifier: AttestationVerifier, attestations: readonly Attestation[]): Promise<void> {
  const waiting = attestations.values();
  const lane = async (): Promise<void> => {
    for (const attestation of waiting) {
      await nextTurn();
      await verifier.verify(attestation);
    }
  };
  const lanes: Promise<void>[] = [];
  for (let i = 0; i < AT_ONCE; i++) {
    lanes.push(lane());
    await nextTurn();
  }
  await Promise.all(lanes);
}

/** Prints the figures for both ways to verify; the KMS uses the threads. */
export async function benchVerificationStorm(calls: number, idleSeconds: number): Promise<void> {
  const attestations = evidence(calls);
  const inline = createAttestationVerifier(options());
  const threaded = createThreadedVerifier(options());
  threaded.start();
  try {
    process.stdout.write(
      `verification storm: ${calls} calls, ${AT_ONCE} in flight, each of another platform, none seen before\n`,
    );
    process.stdout.write(`  nothing to verify, to compare: ${await storm(() => delay(idleSeconds * 1000))}\n`);
    process.stdout.write(
      `  ${DEFAULT_THREAD_LIMITS.threads} thread(s): ${await storm(() => verifyAll(threaded, attestations))}\n`,
    );
    process.stdout.write(`  on the spot: ${await storm(() => verifyAll(inline, attestations))}\n`);
  } finally {
    await threaded.close();
  }
}
