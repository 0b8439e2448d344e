// Both verifier libraries, as a program in Node imports them.
import { randomBytes } from 'node:crypto';
// The newest release of that package verifies in JavaScript, and is much slower.
import dcapQvl from 'dcap-qvl-fastest';
import type * as Verify from '../../src/attestation/index.ts';
import { recordingJson } from '../../src/attestation/recording.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import type { DevelopmentPlatform } from '../../src/cli/dev/platforms.ts';
import { BoundedMap } from '../../src/lib/async/bounded-map.ts';
import { developmentGcpPcr0 } from '../../src/simulator/gcp/gcp-firmware.ts';
import { createDevelopmentGpus } from '../../src/simulator/gpu/gpus.ts';
import { vendorAnswers } from '../../src/simulator/vendor-answers.ts';
import { print } from '../rpc/comparisons.ts';
import { inRounds } from '../rpc/rounds.ts';
import { type Bench, scaled } from './bench.ts';
import { cpuOfEach } from './beside-peer.ts';
import { Hardware, KMS_ROOT, type Machine, PLATFORMS, withEvents } from './hardware.ts';
import { importIn, userProject } from './project.ts';
import { signatureChecks } from './signatures.ts';
import { capturedSample, generatedSample, type TdxSample } from './tdx-sample.ts';

type Library = typeof Verify;

export async function bench(inputs: Bench): Promise<void> {
  const project = await userProject(inputs);
  const hardware = await Hardware.start(inputs.draws.bytes(32));
  const strangers = Array.from({ length: scaled(inputs, 100) }, () => generatedSample(inputs.draws.bytes(32)));
  for (const name of ['dstack-node/verify', '@dstack/sdk/verify']) {
    const library = await importIn<Library>(project, name);
    await besideDcapQvl(inputs, name, library, strangers);
    await onEachPlatform(inputs, name, library, hardware);
    await onGpus(inputs, name, library);
  }
}

/** @param strangers so many that none is in a cache when its turn comes again */
async function besideDcapQvl(
  inputs: Bench,
  name: string,
  library: Library,
  strangers: readonly TdxSample[],
): Promise<void> {
  const ours = ({ quote, collateral, root, now }: TdxSample) => {
    const options = {
      at: new Date(now * 1000),
      roots: root ? [root] : [],
      sources: library.recordedSources(collateral),
    };
    return async (): Promise<void> => {
      const { checks, summary } = await library.judgeEvidence(quote, options);
      if (checks.find((check) => check.name === 'hardware')?.tier !== 'affirming') throw new Error(summary);
    };
  };
  const theirs = ({ quote, collateral, root, now }: TdxSample) => {
    const verifier = root === null ? dcapQvl.QuoteVerifier.newProd() : new dcapQvl.QuoteVerifier(root);
    const parsed = JSON.parse(collateral);
    return (): unknown => verifier.verify(quote, parsed, now);
  };
  const inTurn = (count: number, verdicts: readonly (() => unknown)[]) => {
    let at = 0;
    return () => cpuOfEach(scaled(inputs, count), () => verdicts[at++ % verdicts.length]?.());
  };
  const known = capturedSample() ?? generatedSample(inputs.draws.bytes(32));
  const { ratio, median } = await inRounds(
    {
      first: inTurn(50, strangers.map(ours)),
      'first, peer': inTurn(15, strangers.map(theirs)),
      repeated: inTurn(300, [ours(known)]),
      'repeated, peer': inTurn(15, [theirs(known)]),
    },
    inputs.schedule,
  );
  for (const [side, atMost] of [
    ['first', 0.5],
    ['repeated', 0.1],
  ] as const) {
    const origin = side === 'repeated' && known.root === null ? 'captured' : 'generated';
    const detail = `${median(side).toFixed(3)} : ${median(`${side}, peer`).toFixed(3)} ms for a ${origin} quote`;
    print({ name: `${name}: ${side} : dcap-qvl`, value: ratio(side, `${side}, peer`), atMost, detail });
  }
}

/** A verdict on the GPUs of a known machine, in checks of their signatures. */
async function onGpus(inputs: Bench, name: string, { judgeGpus, parseGpuBundle }: Library): Promise<void> {
  const [now, nonce] = [Date.now() / 1000, inputs.draws.bytes(32)];
  const { roots, answers, collect } = createDevelopmentGpus({ seed: nonce, count: 8, clock: () => now });
  const bundle = collect(nonce);
  const kept = new BoundedMap<Promise<Uint8Array>>({ capacity: 256, maxKeyLength: 256 });
  const lookUp = (question: Verify.GpuQuestion) => kept.getOrCreate(question.key, () => answers.lookUp(question));
  const options = { now, nonce, roots, expectedGpus: 8, answers: { lookUp }, memory: {} };
  const [count, signatures] = [scaled(inputs, 5), signatureChecks({ p384: 8 })];
  const { ratio, median } = await inRounds(
    {
      verdict: () => cpuOfEach(count, () => judgeGpus(parseGpuBundle(bundle), options)),
      signatures: () => cpuOfEach(count, signatures),
    },
    inputs.schedule,
  );
  const detail = `${median('verdict').toFixed(1)} ms`;
  print({ name: `${name}: 8 GPUs : their signatures`, value: ratio('verdict', 'signatures'), atMost: null, detail });
}

/** Whole verdicts on new evidence of known machines, with their application and their OS image. */
async function onEachPlatform(inputs: Bench, name: string, library: Library, hardware: Hardware): Promise<void> {
  const answers = vendorAnswers(hardware.seed, { now: Date.now() / 1000, publishedAt: hardware.vendors.url });
  const sources = library.recordedSources(recordingJson(answers));
  const images = { ...library.knownImages({}), gcpFirmware: [Buffer.from(developmentGcpPcr0()).toString('hex')] };
  const roots = Object.values(hardware.roots()).map((pem) => Buffer.from(pem));
  const side = (machine: Machine) => async (): Promise<number> => {
    const reportData = randomBytes(64);
    const evidence = encodeAttestation(await machine.attest(reportData));
    const { composeHash, osImageHash } = machine;
    const expected = { composeHash, osImageHash, reportData, kmsRoots: [KMS_ROOT] };
    const options = { at: new Date(), sources, roots, images, expected };
    return cpuOfEach(scaled(inputs, 60), async () => {
      const { checks, summary } = await library.judgeEvidence(evidence, options);
      if (checks.find((check) => check.name === 'os-image-hash')?.tier !== 'affirming') throw new Error(summary);
    });
  };
  const sides = (Object.keys(PLATFORMS) as DevelopmentPlatform[]).map(
    (platform) => [PLATFORMS[platform], side(hardware.machine(platform, 'running'))] as const,
  );
  for (const events of [40, 400])
    sides.push([`${events} events`, side(await withEvents(hardware.machine('tdx', 'running'), events, inputs.draws))]);
  const { median, ratio } = await inRounds(Object.fromEntries(sides), inputs.schedule);
  for (const [row] of sides)
    print({ name: `${name}: ${row}`, value: median(row), atMost: null, digits: 3, detail: 'ms' });
  print({ name: `${name}: 400 events : a tenth`, value: ratio('400 events', '40 events'), atMost: 10, detail: '' });
}
