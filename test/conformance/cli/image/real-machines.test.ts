import { expect, it } from 'vitest';
import { tdxMeasurements } from '../../../../src/attestation/evidence/measurements.ts';
import { legacyAttestation } from '../../../../src/attestation/ra-tls/legacy-evidence.ts';
import { tdReportOf } from '../../../../src/attestation/tdx/quote.ts';
import { applicationValues } from '../../../../src/cli/image/application-values.ts';
import { bootVariants } from '../../../../src/cli/image/boot-variants.ts';
import { readCompose } from '../../../../src/cli/image/compose-file.ts';
import { releaseOf } from '../../../../src/cli/image/release.ts';
import { capture, captureJson } from '../../../support/conformance.ts';
import { hex, unhex } from '../../../support/vectors.ts';

it('predicts mr_aggregated of a real machine with the events of 0.5.5 from its compose file', () => {
  const answer = captureJson<{ quote: string; event_log: unknown }>('field/answers/log-as-array.json');
  const report = tdReportOf(unhex(answer.quote));
  const logged = legacyAttestation(unhex(answer.quote), JSON.stringify(answer.event_log)).stack.runtimeEvents;
  // The application has emitted an event of its own since.
  const runtimeEvents = logged.slice(0, logged.findIndex(({ event }) => event === 'system-ready') + 1);
  const compose = readCompose(capture('field/answers/app-compose.json'));
  const launch = {
    compose,
    appId: compose.hash.subarray(0, 20),
    osImageHash: new Uint8Array(32),
    keyProviderId: unhex('6b5ed02e549a1c30aaa8e3171a045f1f449b0017353ef595e78e39c348c98d01'),
    mrKms: null,
    hasGpus: false,
    appEpoch: null,
    isEpochPinned: false,
  };
  const [rtmr0, rtmr1, rtmr2] = report.rtmrs;
  const variants = bootVariants(releaseOf({ version: '0.5.5', isKernelNormalized: false }), launch, {
    names: null,
    configId: null,
  });
  const { tdx } = applicationValues(
    { tdx: { mrtd: report.mrTd, rtmr0, rtmr1, rtmr2 }, tdxWithHotplug: null, snp: null },
    launch,
    variants,
  );
  expect(tdx.starting.mr_aggregated).toBe(hex(tdxMeasurements(report, { runtimeEvents }, 'boot-time').mrAggregated));
  expect(tdx.running.mr_aggregated).toBe(hex(tdxMeasurements(report, { runtimeEvents }, 'runtime').mrAggregated));
});
