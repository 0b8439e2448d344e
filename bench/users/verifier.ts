// The Verifier service judges a new quote of a known machine.
import { randomBytes } from 'node:crypto';
import { Agent } from 'node:http';
import type { DevelopmentPlatform } from '../../src/cli/dev/platforms.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../../src/lib/crypto/report-data.ts';
import { from, KEEP_ALIVE, post } from '../sizing/calls.ts';
import { type Listening, verifierStarter } from '../sizing/services.ts';
import { expectationsOf, UPSTREAM_WAY, type Way, WAYS } from '../verify-requests.ts';
import type { Bench } from './bench.ts';
import { besidePeer, printGrowth, type Row, startBoth } from './beside-peer.ts';
import { Hardware, type Machine, PLATFORMS, withEvents } from './hardware.ts';
import { signatureChecks, type SignatureCounts } from './signatures.ts';

const SIGNATURES: Readonly<Record<DevelopmentPlatform, SignatureCounts>> = {
  tdx: { p256: 1 },
  'gcp-tdx': { p256: 2 },
  nitro: { p384: 1 },
  'nitro-tpm': { p384: 1 },
  'sev-snp': { p384: 1 },
};

/** Upstream knows only Google's real firmware, so it refuses the image after all its other work. */
const ON_GCP: Way = { ...UPSTREAM_WAY, accepted: '"quote_verified":true' };

export async function bench(inputs: Bench): Promise<void> {
  const { draws, directory } = inputs;
  const hardware = await Hardware.start(draws.bytes(32));
  const services = await startBoth(inputs, verifierStarter(directory, hardware));
  const agent = new Agent(KEEP_ALIVE);
  const row = (name: string, machine: Machine, way: Way, atMost: number | null, calls = 200): Row<Listening> => ({
    name: `Verifier: ${name}`,
    services: atMost === null ? { ...services, theirs: null } : services,
    atMost,
    calls,
    async prepare() {
      const challenge = randomBytes(32);
      const attestation = await machine.attest(taggedReportData(REPORT_DATA_TAG.appData, challenge));
      const body = way.body(attestation, challenge.toString('hex'), expectationsOf(machine));
      return ({ port, isOurs }, caller) => {
        const { path, type, accepted } = isOurs && way === ON_GCP ? UPSTREAM_WAY : way;
        return post({ ...from(caller, port), agent }, path, body, accepted, type);
      };
    },
  });
  const onTdx = (events: number): Promise<Machine> => withEvents(hardware.machine('tdx', 'running'), events, draws);
  const [plain, some, many] = [await onTdx(0), await onTdx(40), await onTdx(400)];
  const rounds = await besidePeer(inputs, [
    ...(Object.keys(PLATFORMS) as DevelopmentPlatform[]).map((platform) => ({
      ...row(
        PLATFORMS[platform],
        hardware.machine(platform, 'running'),
        platform === 'gcp-tdx' ? ON_GCP : UPSTREAM_WAY,
        platform === 'tdx' ? 0.5 : 0.7,
      ),
      signatures: signatureChecks(SIGNATURES[platform]),
    })),
    row('40 events', some, UPSTREAM_WAY, 0.7),
    row('400 events', many, UPSTREAM_WAY, 0.7, 100),
    ...WAYS.map((way) => row(way.name, plain, way, null)),
  ]);
  printGrowth(rounds, 'Verifier: 400 events', 'Verifier: 40 events');
}
