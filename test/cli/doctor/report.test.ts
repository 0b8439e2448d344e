import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SEED } from '../../support/agent-directory.ts';
import { CLOSED, doctor, site, vendors } from '../../support/cli/doctor.ts';
import { PLATFORMS, startMachine, verify } from '../../support/cli/machines.ts';
import { IMAGE } from '../../support/development-kms.ts';
import { clock } from '../../support/running-agent.ts';

const SECRET = 'hunter2-hunter2-hunter2-hunter2-hunter2';

function read(path: string) {
  const text = readFileSync(path, 'utf8');
  const report = JSON.parse(text) as {
    at: string;
    report_data: string;
    attestation: string;
    omitted?: string;
    checks: unknown[];
  };
  return { text, ...report, again: { collateral: path, reportData: report.report_data, at: report.at } };
}

it.each(PLATFORMS)('of %s verifies again from the file alone, with its image', async (platform) => {
  const machine = await startMachine(platform);
  const { agent, trust, osImage } = machine;
  const report = join(agent.directory.path, 'report.json');
  const { status } = await doctor({
    endpoint: agent.directory.dstackSock,
    collateral: String(trust.collateral),
    root: trust.roots,
    report,
  });
  const { again, omitted } = read(report);
  const { lines } = await verify(machine, report, { ...again, osImage });
  expect([status, omitted, lines[0]]).toEqual([
    0,
    undefined,
    expect.stringMatching(/^SIMULATED.*operating system as expected/),
  ]);
  expect((await verify(machine, report, { ...again, reportData: 'ab' })).status).toBe(1);
});

it("has AMD's certificates without the address of their mirror", async () => {
  const machine = await startMachine('sev-snp');
  const amdKds = `${await vendors(clock(), Buffer.from(SEED, 'hex'))}/${SECRET}/vcek/v1`;
  const report = join(machine.agent.directory.path, 'report.json');
  const config = machine.agent.directory.configFile({ default: { core: { pccs_url: `http://${CLOSED}` } } });
  expect((await doctor({ config, amdKds, root: machine.trust.roots, report })).status).toBe(0);
  const { text, again } = read(report);
  expect(text).not.toContain(SECRET);
  expect((await verify(machine, report, again)).status).toBe(0);
});

it("has nothing of the compose file, the host's tokens or the credentials in addresses", async () => {
  const vmConfig = JSON.stringify({ os_image_hash: hex(IMAGE), cpu_count: 2, token: SECRET });
  const { config, at, kmsUrl, startAgent } = await site({
    compose: { name: SECRET, public_tcbinfo: false, docker_compose_file: `PASSWORD: ${SECRET}` },
    sysConfig: { launch_ticket: SECRET, vm_config: vmConfig, docker_registry: `https://me:${SECRET}@registry` },
  });
  await startAgent();
  const report = at('report.json');
  const kmsUrls = [kmsUrl, `https://me:${SECRET}@${CLOSED}/${SECRET}?key=${SECRET}`];
  const working = `${await vendors(clock())}/${SECRET}`;
  const environment = { HTTPS_PROXY: `http://me:${SECRET}@${CLOSED}`, TOKEN: SECRET };
  for (const [pccs, variables] of [
    [working, {}],
    [`http://me:${SECRET}@${CLOSED}/${SECRET}`, environment],
  ] as const) {
    const printed = await doctor({ config, kmsUrl: kmsUrls, pccs: [pccs], report }, { environment: variables });
    const { text, attestation, checks } = read(report);
    expect(printed.text).not.toContain(`me:${SECRET}`);
    expect(checks).toHaveLength(9);
    for (const form of [SECRET, hex(Buffer.from(SECRET)), 'localhost', at('')]) expect(text).not.toContain(form);
    expect(JSON.parse(decodeAttestation(Buffer.from(attestation, 'hex')).stack.config)).toEqual({
      os_image_hash: hex(IMAGE),
      cpu_count: 2,
    });
  }
});

it('has only what the hardware signed once the application has emitted an event', async () => {
  const machine = await startMachine('tdx');
  const { agent, trust } = machine;
  await new DstackClient(agent.directory.dstackSock).emitEvent('password', SECRET);
  const report = join(agent.directory.path, 'report.json');
  await doctor({
    endpoint: agent.directory.dstackSock,
    collateral: String(trust.collateral),
    root: trust.roots,
    report,
  });
  const { text, omitted, again } = read(report);
  expect(text).not.toContain(hex(Buffer.from(SECRET)));
  expect([omitted, (await verify(machine, report, again)).status]).toEqual([expect.stringContaining('event log'), 0]);
});
