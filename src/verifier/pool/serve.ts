import type { MessagePort } from 'node:worker_threads';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import { verifyAttestation } from '../../attestation/evidence/verify.ts';
import type { PlatformClaims, VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { VerifierCache } from '../../attestation/evidence/verifier-cache.ts';
import { decodeSentEvidence, isSent, type SentEvidence } from '../../attestation/ra-tls/sent-evidence.ts';
import { stripForCertificate } from '../../attestation/wire/strip.ts';
import type { FromThread, ThreadData, ToThread } from './messages.ts';
import { packError } from './packed-error.ts';
import { MainThread } from './main-thread.ts';

/** Verifies evidence received through `port`. Collateral and certificates come through it as well. */
export function serve(port: MessagePort, { roots, amdKdsUrl }: ThreadData): void {
  const cache = new VerifierCache();
  const main = new MainThread(port);
  const send = (message: FromThread): void => port.postMessage(message);
  port.on('message', (message: ToThread) => {
    if (message.kind === 'answer') {
      main.receive(message.question, message.answer);
      return;
    }
    const { job, evidence, isHeld, now } = message;
    verify(evidence, now).then(
      ({ attestation, ...verified }) =>
        send(
          isHeld
            ? { kind: 'verified', job, verified: { ...verified, platform: withoutLog(verified.platform) }, read: null }
            : { kind: 'verified', job, verified, read: stripForCertificate(attestation) },
        ),
      (error: unknown) => send({ kind: 'refused', job, error: packError(error) }),
    );
  });
  async function verify(evidence: Attestation | SentEvidence, now: number): Promise<VerifiedAttestation> {
    const [attestation, sender] = isSent(evidence) ? [decodeSentEvidence(evidence), evidence.sender] : [evidence, null];
    return verifyAttestation(attestation, {
      now,
      roots,
      amdKdsUrl,
      cache,
      collateral: main.collateralFor(sender, now),
      certificates: main.certificatesFor(sender, now),
    });
  }
}

function withoutLog(platform: PlatformClaims): PlatformClaims {
  return 'eventLog' in platform ? { ...platform, eventLog: [] } : platform;
}
