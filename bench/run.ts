// `npm run bench`: the interfaces that users call, or what an option chooses. Only ratios within one run are comparable across machines.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { freePort } from '../src/cli/dev/free-port.ts';
import { createWorkspace, type Workspace } from '../src/cli/dev/workspace.ts';
import { compare } from './rpc/comparisons.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    peer: {
      type: 'string',
      description: "gets the same load: a folder with upstream's programs, or the socket of a guest agent",
    },
    seconds: {
      type: 'string',
      description:
        'for each figure, 5 unless given; with --traffic or --lean 7, with --overload 3, with --dead-address 20, with --capacity 30 of idling, with --fleet 600, with --memory or --container 60, with --soak 3600',
    },
    seed: { type: 'string', default: '1', description: 'draws the sizes and names' },
    scale: { type: 'string', default: '1', description: 'multiplies the calls of a round, and the large inputs' },
    sizing: { type: 'boolean', default: false, description: 'instead: rate, delay and memory at two loads' },
    json: { type: 'boolean', default: false },
    grpc: { type: 'boolean', default: false, description: 'only: gRPC and gRPC-Web beside a bare Connect server' },
    crowd: { type: 'boolean', default: false, description: 'instead: a GetKey beside 128 callers of GetTlsKey' },
    handshake: { type: 'boolean', default: false, description: 'only: a new KMS connection beside a bare mTLS server' },
    memory: {
      type: 'boolean',
      default: false,
      description: 'instead: agent memory after mixed prpc and gRPC',
    },
    traffic: {
      type: 'boolean',
      default: false,
      description: 'instead: CPU and memory of one agent and one KMS under all their frequent calls; needs h2load',
    },
    overload: {
      type: 'boolean',
      default: false,
      description: "instead: the agent's slowest calls and its rate at ten times the usual load",
    },
    'dead-address': {
      type: 'boolean',
      default: false,
      description: "instead: the time of a key while one of the policy service's two addresses is dead; needs unshare",
    },
    policy: {
      type: 'boolean',
      default: false,
      description: 'instead: a policy in PostgreSQL beside a file; needs initdb',
    },
    lean: {
      type: 'boolean',
      default: false,
      description: 'instead: CPU and memory of the lean KMS with a policy service',
    },
    against: {
      type: 'string',
      description:
        'another built checkout: for the part policy, --traffic, --overload, --crowd, --dead-address and --lean',
    },
    'quote-storm': {
      type: 'boolean',
      default: false,
      description: 'instead: 24 callers, and then 200 strangers, before a device of a second a quote',
    },
    site: {
      type: 'boolean',
      default: false,
      description:
        'instead: a crowd of verifiers before that device; agent, container, typescript and python choose servers',
    },
    'verifier-memory': { type: 'boolean', default: false, description: 'instead: the Verifier after 100,000 verdicts' },
    'boot-storm': {
      type: 'boolean',
      default: false,
      description: 'instead: boot storms of 300 and 3,000 machines before a KMS',
    },
    fleet: {
      type: 'boolean',
      default: false,
      description: 'instead: attested clients that know two KMSs, one of which is killed every minute',
    },
    capacity: {
      type: 'boolean',
      default: false,
      description: 'instead: 1, 3 and 6 replicas behind HAProxy; rollback, tokens and machines choose parts',
    },
    quoting: { type: 'boolean', default: false, description: 'instead: quotes over vsock beside configfs' },
    soak: {
      type: 'boolean',
      default: false,
      description: 'instead: three replicas and their agents through outages and a rotation',
    },
    image: { type: 'boolean', default: false, description: 'instead: start and memory of the folder for OS images' },
    container: {
      type: 'boolean',
      default: false,
      description: "instead: GetKey and memory of the agent's container, beside the agent of an OS image",
    },
    clients: {
      type: 'string',
      description: '500 for --fleet, 1,000 for --site, 3,000 for --boot-storm and 10,000 for --capacity, unless given',
    },
    audit: {
      type: 'boolean',
      default: false,
      description:
        'instead: 100,000 released keys, compared with the audit log; with --memory, reading a million records',
    },
    backup: {
      type: 'boolean',
      default: false,
      description: 'instead: CPU of a repeated `dstack fleet backup`, after 2 million records or the number given',
    },
    chain: { type: 'boolean', default: false, description: 'instead: GetAppKey with a chain and with a policy file' },
    strangers: {
      type: 'boolean',
      default: false,
      description:
        'instead: attested GetKey while one stranger holds all it can get of the KMS; names of strangers choose some',
    },
  } as const,
});
const USUAL_SECONDS = { soak: 3600, fleet: 600, traffic: 7, lean: 7, overload: 3, 'dead-address': 20 } as const;
const usual = Object.entries(USUAL_SECONDS).find(([option]) => values[option as keyof typeof USUAL_SECONDS]);
const seconds = Number(values.seconds ?? usual?.[1] ?? 5);
if (!(seconds > 0)) throw new Error('--seconds must be a number above 0');
const clients = Number(values.clients ?? (values.fleet ? 500 : values.site ? 1_000 : values.capacity ? 10_000 : 3_000));
if (!Number.isInteger(clients) || clients < 1) throw new Error('--clients must be a whole number above 0');
const memorySeconds = values.memory ? Number(values.seconds ?? 60) : null;
// Every server would load these certificates, which costs memory. None of them has anything but loopback to reach.
delete process.env['NODE_EXTRA_CA_CERTS'];
const directory = mkdtempSync(join(tmpdir(), 'dstack-bench-'));
process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
// Exits through 'exit', whose handler stops every process that was started.
for (const [signal, number] of [
  ['SIGINT', 2],
  ['SIGTERM', 15],
  ['SIGHUP', 1],
] as const)
  process.once(signal, () => process.exit(128 + number));

async function newWorkspace(): Promise<Workspace> {
  return createWorkspace(
    join(directory, 'system'),
    { kms: await freePort(0), agent: await freePort(0) },
    Date.now() / 1000,
  );
}

if (values.traffic)
  await (await import('./traffic/traffic.ts')).benchTraffic(directory, values.against ?? null, seconds);
else if (values.lean)
  await (await import('./traffic/traffic.ts')).benchLeanKms(directory, values.against ?? null, seconds);
else if (values.overload)
  await (await import('./sizing/overload.ts')).benchOverload(await newWorkspace(), values.against ?? null, seconds);
else if (values['dead-address'])
  await (await import('./dead-address.ts')).benchDeadAddress(await newWorkspace(), values.against ?? null, seconds);
else if (values.crowd) await (await import('./rpc/crowd.ts')).benchCrowd(directory, values.against);
else if (values.policy) await (await import('./policy.ts')).benchPolicy(directory);
else if (values.soak) await (await import('./soak/soak.ts')).benchSoak(await newWorkspace(), seconds);
else if (values.quoting) await (await import('./quoting/quoting.ts')).benchQuoting(await newWorkspace(), seconds);
else if (values.capacity)
  await (
    await import('./capacity/capacity.ts')
  ).benchCapacity(await newWorkspace(), {
    parts: positionals,
    machines: clients,
    idleSeconds: Number(values.seconds ?? 30),
  });
else if (values['verifier-memory']) await (await import('./verifier-memory.ts')).benchVerifierMemory(directory);
else if (values['quote-storm']) await (await import('./quote-storm.ts')).quoteStorm(await newWorkspace());
else if (values.site) await (await import('./site/site.ts')).benchSite(await newWorkspace(), positionals, clients);
else if (values.fleet) await (await import('./replicas.ts')).benchFleet(await newWorkspace(), { clients, seconds });
else if (values.image) await (await import('./image.ts')).benchImage(directory, memorySeconds);
else if (values.container)
  await (await import('./container.ts')).benchContainer(await newWorkspace(), Number(values.seconds ?? 60));
else if (values.backup) await (await import('./backup.ts')).benchBackup(directory, Number(positionals[0] ?? 2_000_000));
else if (values.chain) await (await import('./chain.ts')).benchChain(directory);
else if (values.audit && values.memory)
  await (await import('./audit-read.ts')).benchAuditRead(await newWorkspace(), 1_000_000);
else if (values.audit) await (await import('./audit.ts')).benchAudit(await newWorkspace(), 100_000);
else if (values.strangers) await (await import('./strangers.ts')).benchStrangers(await newWorkspace(), positionals);
else if (values['boot-storm']) {
  await (
    await import('./kms-storm.ts')
  ).benchKmsStorm(await newWorkspace(), { machines: clients, idleSeconds: seconds });
} else if (values.grpc || values.handshake || values.memory) {
  const { grpc, handshake } = values;
  await compare(await newWorkspace(), { grpc, handshake, memorySeconds });
} else if (values.sizing) {
  const { peer, json } = values;
  await (await import('./sizing/sizing.ts')).benchSizing(await newWorkspace(), { peer, seconds, json });
} else {
  const { seed, peer, against } = values;
  const scale = Number(values.scale);
  if (!(scale > 0)) throw new Error('--scale must be a number above 0');
  await (await import('./users/users.ts')).benchUsers(directory, { parts: positionals, seed, scale, peer, against });
}
