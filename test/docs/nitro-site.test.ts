// The enclave and its parent are processes in two networks of their own. Only the imitated vsock joins them.
import { type ChildProcessWithoutNullStreams, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFailed, onTestFinished } from 'vitest';
import { DSTACK } from '../support/bin/command.ts';
import { spawnDev } from '../support/bin/dev.ts';
import { scratch } from '../support/native/addon.ts';
import { buildLibrary } from '../support/native/with-shim.ts';
import { root } from '../support/packed-package.ts';
import { follow } from '../support/page.ts';
import { stop } from '../support/public-site.ts';
import { requireProgram } from '../support/require-program.ts';
import { runShown } from '../support/shown-command.ts';

const URL = 'https://app.example.com';
const PATIENT = { timeout: 120_000, interval: 200 };
/** The shim's name for port 443 of any vsock address. */
const LISTENER = `${0xffffffff}:443`;
/** socat would ask this machine's device for its address. */
const HIDE_VSOCK = '[ ! -e /dev/vsock ] || mount --bind /dev/null /dev/vsock';

const shim = buildLibrary('vsock-shim');

/** Runs a script as process 1 of new namespaces, so that all its processes end with it. */
function isolated(script: string, variables: Readonly<Record<string, string>> = {}): ChildProcessWithoutNullStreams {
  const namespaces = ['-rnm', '--pid', '--kill-child'];
  const env = { ...process.env, ...variables };
  const child = spawn('unshare', [...namespaces, 'sh', '-ec', `${HIDE_VSOCK}\n${script}`], { env });
  let log = '';
  child.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()));
  onTestFailed(() => void process.stderr.write(log));
  onTestFinished(() => stop(child));
  return child;
}

it("an enclave's site is verified through its parent, unless the parent ends TLS", async (context) => {
  for (const program of ['socat', 'openssl', 'jq', 'unshare'] as const) requireProgram(context, program);
  const home = await scratch();
  const at = (path: string): string => join(home, path);
  for (const path of ['examples/nitro-site', 'sdk/typescript/package.json', 'sdk/typescript/dist'])
    cpSync(join(root, path), at(`.local/lib/node_modules/dstack-node/${path}`), { recursive: true });
  for (const folder of ['vsock', 'tmp']) mkdirSync(at(folder));
  await spawnDev(home, ['--platform', 'nitro']).until('ready');
  const { agentSocket } = JSON.parse(readFileSync(at('.dstack-dev/system.json'), 'utf8'));
  const [image] = JSON.parse(readFileSync(at('.dstack-dev/clients/expect.json'), 'utf8')).osImages;

  writeFileSync(at('hosts'), '127.0.0.1 localhost app.example.com\n');
  const parent = isolated(
    `mount --bind ${at('hosts')} /etc/hosts; PATH=$PATH:/usr/sbin; ip link set lo up; echo; exec cat`,
  );
  await once(parent.stdout, 'data');
  const enter = `nsenter --target=${parent.pid} --user --net --mount --preserve-credentials`;
  const toEnclave = `LD_PRELOAD=${shim()} SHIM_VSOCK=${at(`vsock/${LISTENER}`)} SHIM_RECORD=${at('dialled')}`;
  const dstack = `${enter} ${process.execPath} ${DSTACK}`;

  // As on AWS, its loopback is down.
  const startEnclave = () =>
    isolated(`LD_PRELOAD=${shim()} exec ${at('nitro-site/start-site')}`, {
      SHIM_LISTEN: at('vsock'),
      TMPDIR: at('tmp'),
      DSTACK_SIMULATOR_ENDPOINT: agentSocket,
    });
  let enclave: ChildProcessWithoutNullStreams | undefined;
  const before = async (command: string): Promise<void> => {
    if (!command.includes('TCP-LISTEN')) return;
    const sdk = at('nitro-site/node_modules/@dstack/sdk');
    mkdirSync(sdk, { recursive: true });
    execFileSync('tar', ['-xzf', at('nitro-site/sdk.tgz'), '-C', sdk, '--strip-components', '1']);
    enclave = startEnclave();
  };
  const own = {
    'socat -d': `${enter} env ${toEnclave} socat -d`,
    'curl -fs': `${enter} curl -fs`,
    'dstack verify': `${dstack} verify`,
    '--online': '--dev',
    GENUINE: 'SIMULATED',
  };
  const env = { HOME: home, IMAGE_HASH: image };
  const section = { from: 'A site in a Nitro Enclave', to: 'NitroTPM' };
  onTestFinished(await follow('docs/guides/aws.md', { ...section, folder: home, env, own, before }));
  expect(readdirSync(at('vsock')), 'what listens on vsock').toEqual([LISTENER]);
  expect([...new Uint32Array(Uint8Array.from(readFileSync(at('dialled'))).buffer, 0, 2)]).toEqual([16, 443]);

  const sh = (command: string): Promise<string> => runShown(command, home, env);
  const curl = (words: string): Promise<string> => sh(`${enter} curl -fs --insecure ${words}`);
  const verify = async (url: string, hash = image) => {
    const options = `--platform nitro --os-image ${hash} --dev --json`;
    return JSON.parse((await sh(`${dstack} verify ${url} ${options} 2> /dev/null`)).slice(2));
  };
  const { pin } = (await verify(URL)).tlsKey;
  expect(await verify(URL, '00'.repeat(32))).toMatchObject({ accepted: false, code: 'IMAGE_HASH_MISMATCH' });

  // The parent ends TLS under a certificate of its own, and passes every request on to the enclave.
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=app.example.com';
  expect(await sh(`openssl ${request} -keyout parent.key -out parent.pem`)).toMatch(/^0 /);
  const listen = `OPENSSL-LISTEN:8443,fork,verify=0,cert=${at('parent.pem')},key=${at('parent.key')}`;
  const [program = '', ...words] = `${enter} socat ${listen} OPENSSL:127.0.0.1:443,verify=0`.split(' ');
  const proxy = spawn(program, words, { stdio: 'ignore' });
  onTestFinished(() => stop(proxy));
  await expect.poll(() => curl(`${URL}:8443/attestation`), PATIENT).toMatch(/^0 \{"attestation"/);
  expect(await verify(`${URL}:8443`)).toMatchObject({ accepted: false, code: 'CONNECTION_NOT_ATTESTED' });
  expect(await curl(`--pinnedpubkey ${pin} ${URL}:8443`)).toMatch(/^90 /);

  if (enclave !== undefined) await stop(enclave);
  await expect.poll(() => curl(URL), PATIENT).not.toMatch(/^0 /);
  startEnclave();
  await expect.poll(() => curl(`--pinnedpubkey ${pin} ${URL}`), PATIENT).toMatch(/^90 /);
  expect(await verify(URL), 'after a restart').toMatchObject({ accepted: true });
}, 300_000);
