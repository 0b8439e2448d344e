// The agent answers prpc calls on recorded evidence.
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:http';
import { dirname, join } from 'node:path';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { FIXTURE } from '../recorded-agent.ts';
import { print } from '../rpc/comparisons.ts';
import { inRounds } from '../rpc/rounds.ts';
import { KEEP_ALIVE, post } from '../sizing/calls.ts';
import { CALLERS, measure } from '../sizing/load.ts';
import { type AgentService, agentStarter } from '../sizing/services.ts';
import { type Bench, scaled } from './bench.ts';
import { besidePeer, type Pair, printGrowth, type Row, startBoth } from './beside-peer.ts';
import { Hardware, withEvents } from './hardware.ts';
import { signatureChecks } from './signatures.ts';

const HALF = 0.5;
const MIN_CROWD_RATE = 0.8;
/** The bodies of 32 would exceed what a listener buffers for one peer. */
const BULK_CALLERS = 16;
const agent = new Agent(KEEP_ALIVE);

/** Methods of Tappd begin with its name. */
function call({ socket }: AgentService, method: string, body: string, expected: string): Promise<string> {
  return method.startsWith('Tappd.')
    ? post({ socketPath: join(dirname(socket), 'tappd.sock'), agent }, `/prpc/${method}?json`, body, expected)
    : post({ socketPath: socket, agent }, `/${method}`, body, expected);
}

/** @param name begins with the method */
function rowOf(services: Pair<AgentService>) {
  return (name: string, calls: number, request: () => object, expected: string): Row<AgentService> => ({
    name: `agent: ${name}`,
    services,
    atMost: HALF,
    calls,
    prepare() {
      const body = JSON.stringify(request());
      return (service) => call(service, name.replace(/,.*/, ''), body, expected);
    },
  });
}

export async function bench(inputs: Bench): Promise<void> {
  const { draws, directory } = inputs;
  const usual = await startBoth(inputs, agentStarter(directory));
  const [row, large] = [
    rowOf(usual),
    rowOf(await startBoth(inputs, agentStarter(directory, await largeGuest(inputs)))),
  ];
  const bytes = (least: number, most = least): string => draws.bytes(draws.between(least, most)).toString('hex');
  const known = { path: draws.name(), purpose: draws.name() };
  const reportData = (): object => ({ report_data: bytes(16, 64) });
  const tls = (): object => ({
    subject: draws.name(),
    alt_names: [`${draws.name()}.example.com`],
    usage_server_auth: true,
  });
  const signing = async (algorithm: string): Promise<Row<AgentService>[]> => {
    const request = { algorithm, data: bytes(16, 256) };
    const { signature, public_key } = JSON.parse(
      await call(usual.ours, 'Sign', JSON.stringify(request), '"signature"'),
    );
    return [
      row(`Sign, ${algorithm}`, 1500, () => ({ algorithm, data: bytes(16, 256) }), '"signature"'),
      {
        ...row(`Verify, ${algorithm}`, 1000, () => ({ ...request, signature, public_key }), '"valid":true'),
        signatures: signatureChecks({ [algorithm]: 1 }),
      },
    ];
  };
  const bulk = (kib: number): Row<AgentService> => {
    const request = { algorithm: 'secp256k1', data: bytes(kib * 1024) };
    return { ...row(`Sign, ${kib} KiB`, 32_000 / kib, () => request, '"signature"'), callers: BULK_CALLERS };
  };
  const rounds = await besidePeer(inputs, [
    row('GetKey, a known name', 3000, () => known, '"key"'),
    row('GetKey, new names', 1500, () => ({ ...known, path: draws.name() }), '"key"'),
    ...(await signing('secp256k1')),
    ...(await signing('ed25519')),
    bulk(100),
    bulk(1000),
    row('GetTlsKey', 800, tls, 'CERTIFICATE'),
    row('GetTlsKey, with evidence', 800, () => ({ ...tls(), usage_ra_tls: true }), 'CERTIFICATE'),
    row('GetQuote', 1500, reportData, '"quote"'),
    row('Attest', 1500, reportData, '"attestation"'),
    row('Info', 1500, () => ({}), '"app_id"'),
    row('Tappd.DeriveKey', 800, () => ({ ...tls(), path: draws.name() }), 'CERTIFICATE'),
    row('Tappd.TdxQuote', 1500, reportData, '"quote"'),
    large('GetQuote, 300 events', 200, reportData, '"quote"'),
    large('Attest, 300 events', 300, reportData, '"attestation"'),
    large('Info, those and 200 kB of Compose', 150, () => ({}), '"app_id"'),
  ]);
  printGrowth(rounds, 'agent: Sign, 1000 KiB', 'agent: Sign, 100 KiB');
  await crowd(inputs, usual.ours);
}

/** The settings of a guest with a long event log and a long Compose file. */
async function largeGuest({ directory, draws }: Bench): Promise<object> {
  const folder = mkdtempSync(join(directory, 'large-'));
  const [attestation, compose] = [join(folder, 'attestation.bin'), join(folder, 'app-compose.json')];
  const machine = await withEvents((await Hardware.start(draws.bytes(32))).machine('tdx', 'running'), 300, draws);
  writeFileSync(attestation, encodeAttestation(await machine.attest(new Uint8Array(64))));
  const lines = Array.from({ length: 4000 }, () => `      ${draws.name()}: "${draws.name().slice(0, 16)}"\n`);
  const manifest: object = JSON.parse(readFileSync(join(FIXTURE, 'app-compose.json'), 'utf8'));
  writeFileSync(compose, JSON.stringify({ ...manifest, docker_compose_file: lines.join('') }));
  return { default: { core: { compose_file: compose, simulator: { attestation_file: attestation } } } };
}

/** The rate of the dearest call at ten times the usual callers. */
async function crowd(inputs: Bench, service: AgentService): Promise<void> {
  const body = '{"subject":"a","usage_server_auth":true,"usage_ra_tls":true}';
  const calls = Array.from(
    { length: scaled(inputs, 3000) },
    () => () => call(service, 'GetTlsKey', body, 'CERTIFICATE'),
  );
  const rate = (callers: number) => async (): Promise<number> =>
    (await measure('GetTlsKey', service, calls, callers)).perSecond;
  const [usual, many] = CALLERS;
  const { ratio, median } = await inRounds({ usual: rate(usual), many: rate(many) }, inputs.schedule);
  print({
    name: `agent: GetTlsKey answered a second, ${many} : ${usual} callers`,
    value: ratio('many', 'usual'),
    atMost: null,
    atLeast: MIN_CROWD_RATE,
    detail: `${median('many').toFixed(0)} : ${median('usual').toFixed(0)}`,
  });
}
