// An agent whose quotes take the way of a real TDX guest, through the addon, to a simulated host.
//   node tdx-agent.js <the agent's configuration> <empty directory> <vsock | configfs>
// A preloaded library leads vsock to the socket SHIM_VSOCK. Only the two operations of the TDX module are replaced.
import { once } from 'node:events';
import { mkdirSync, readFileSync, renameSync, watch, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { developmentPlatform } from '../../src/app/agent/simulated-platform.ts';
import { formatRuntimeLogLine } from '../../src/attestation/event-log/runtime-log.ts';
import { createTdxEvidenceSource, TDX_PATHS, TDX_TIMES } from '../../src/attester/tdx-device.ts';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { readCompose, readSysConfig } from '../../src/guest-agent/provisioning/machine-files.ts';
import { loadConfigFile } from '../../src/lib/config/load-file.ts';
import { loadNative } from '../../src/native/loader.ts';
import { CHECKOUT } from '../rpc/servers.ts';
import { DEVICE_MS } from '../slow-device.ts';
import { quoteResponse } from './quote-response.ts';

const SERVICE_MS = 5;
/** In a frame with a request: its length, the header, and the start of the TDREPORT. */
const REPORT_DATA_AT = 4 + 24 + 128;

const [configFile = '', folder = '', way] = process.argv.slice(2);
const config = parseAgentConfig(loadConfigFile(configFile), configFile);
const inputs = { core: config.core, compose: readCompose(config, console.warn), ...readSysConfig(config) };
const simulated = developmentPlatform({ ...inputs, environment: {}, clock: () => Date.now() / 1000 });

async function quoteAfter(ms: number, reportData: Uint8Array): Promise<Uint8Array> {
  const [{ platform }] = await Promise.all([simulated.evidence.attest(reportData), delay(ms)]);
  if (platform.kind !== 'tdx') throw new Error('the machine is not of Intel TDX');
  return platform.quote;
}

const service = createServer((socket) =>
  socket.once('data', (frame: Buffer) => {
    void quoteAfter(SERVICE_MS, frame.subarray(REPORT_DATA_AT, REPORT_DATA_AT + 64)).then((quote) => {
      const [length, answer] = [Buffer.alloc(4), quoteResponse(quote)];
      length.writeUInt32BE(answer.length);
      return socket.end(Buffer.concat([length, answer]));
    });
  }),
);
if (way === 'vsock') await once(service.listen(process.env['SHIM_VSOCK']), 'listening');

const entry = join(folder, 'tsm', TDX_PATHS.tsm.entryName);
mkdirSync(entry, { recursive: true });
function setAttribute(name: string, content: string | Uint8Array): void {
  writeFileSync(join(folder, name), content);
  renameSync(join(folder, name), join(entry, name));
}
for (const [name, content] of Object.entries({ provider: 'tdx_guest', generation: '0', inblob: '', outblob: '' }))
  setAttribute(name, content);
let [generation, isQuoting] = [0, false];
watch(join(entry, 'inblob'), () => {
  const reportData = readFileSync(join(entry, 'inblob'));
  if (reportData.length !== 64 || isQuoting) return;
  isQuoting = true;
  void quoteAfter(DEVICE_MS, reportData).then((quote) => {
    isQuoting = false;
    setAttribute('outblob', quote);
    return setAttribute('generation', String(++generation));
  });
});

const paths = {
  ...TDX_PATHS,
  tsm: { ...TDX_PATHS.tsm, base: join(folder, 'tsm') },
  qgsConfig: join(folder, 'tdx-attest.conf'),
  ccel: join(CHECKOUT, 'fuzz/corpus/ccel/seed-boot'),
  runtimeEvents: { log: join(folder, 'events'), version: join(folder, 'version'), lock: join(folder, 'lock') },
};
writeFileSync(paths.qgsConfig, 'port=4050\n');
writeFileSync(paths.runtimeEvents.version, '1');
async function logEvents(): Promise<void> {
  const { stack } = await simulated.evidence.attest(new Uint8Array(64));
  writeFileSync(paths.runtimeEvents.log, stack.runtimeEvents.map(formatRuntimeLogLine).join(''));
}
await logEvents();

const native = {
  ...loadNative(),
  tdxReport: async ({ reportData }: { reportData: Uint8Array }) => Buffer.concat([Buffer.alloc(128), reportData], 1024),
};
const device = createTdxEvidenceSource({ native, paths, times: TDX_TIMES, config: inputs.vmConfig, maxWaiting: 64 });
const emitEvent = async (name: string, payload: Uint8Array): Promise<void> => {
  await simulated.evidence.emitEvent?.(name, payload);
  await logEvents();
};
await createGuestAgentApp(config, { platform: { ...simulated, evidence: { ...device, emitEvent } } }).start();
