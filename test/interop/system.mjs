import { spawn } from 'node:child_process';
import { createECDH, hkdfSync } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

const START_MS = 60_000;
const STOP_MS = 10_000;
const KEY_NAME = 'my-api-key';

/**
 * The keys every client must get, derived here from the root key as documented, without code of the system under test:
 * HKDF-SHA256 with salt RATLS, from root to application ("app-key") to name.
 */
function expectations({ kmsKeys, appId }) {
  const root = readFileSync(join(kmsKeys, 'root-k256.key'));
  const derive = (secret, info) => Buffer.from(hkdfSync('sha256', secret, 'RATLS', info, 32));
  const applicationKey = derive(root, Buffer.concat([Buffer.from(appId, 'hex'), Buffer.from('app-key')]));
  const curve = createECDH('secp256k1');
  curve.setPrivateKey(root);
  return {
    keyName: KEY_NAME,
    applicationKey: applicationKey.toString('hex'),
    expectedKey: derive(applicationKey, Buffer.from(KEY_NAME)).toString('hex'),
    kmsRootPublicKey: curve.getPublicKey('hex', 'compressed'),
  };
}

/** What the operator has registered for the application: its compose file, or the image of an enclave. */
function registeredHash({ policyFile, appId }) {
  const { apps } = JSON.parse(readFileSync(policyFile, 'utf8'));
  return apps[appId].composeHashes[0];
}

async function ready(child) {
  const timer = setTimeout(() => child.kill('SIGTERM'), START_MS);
  try {
    for await (const line of createInterface({ input: child.stdout })) if (line === 'ready') return;
  } finally {
    clearTimeout(timer);
  }
  throw new Error(`the system did not get ready within ${START_MS} ms`);
}

/** The platforms of the development system. */
export const PLATFORMS = ['tdx', 'gcp-tdx', 'nitro', 'sev-snp'];

/**
 * Starts a KMS and a guest agent on a development platform, and describes them in a file for the clients.
 * @returns `file`, its path; `log()`, the end of the system's log; `stop()`
 */
export async function startSystem(root, platform) {
  // Outside the repository: the path of a unix socket has at most 107 bytes.
  const directory = mkdtempSync(join(tmpdir(), 'dstack-interop-'));
  const logFile = join(directory, 'system', 'services.log');
  const args = [
    join(root, 'dist/commands/dstack.js'),
    'dev',
    '--platform',
    platform,
    '--dir',
    join(directory, 'system'),
    '--kms-port',
    '0',
    '--agent-port',
    '0',
  ];
  const child = spawn(process.execPath, args, { cwd: root, stdio: ['ignore', 'pipe', 'inherit'] });
  const stop = async () => {
    if (child.exitCode === null && child.signalCode === null) {
      const exited = once(child, 'exit');
      child.kill('SIGTERM');
      const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS);
      await exited;
      clearTimeout(timer);
    }
    rmSync(directory, { recursive: true, force: true });
  };
  const lastLines = () => (existsSync(logFile) ? readFileSync(logFile, 'utf8') : '').split('\n').slice(-40).join('\n');
  try {
    await ready(child);
    child.stdout.resume();
    const system = JSON.parse(readFileSync(join(directory, 'system', 'system.json'), 'utf8'));
    const file = join(directory, 'interop.json');
    const more = {
      ...expectations(system),
      registeredHash: registeredHash(system),
      platform,
      hasQuotes: platform.endsWith('tdx'),
      protoDir: join(root, 'proto'),
    };
    writeFileSync(file, JSON.stringify({ ...system, ...more }), { mode: 0o600 });
    return { file, log: lastLines, stop };
  } catch (error) {
    process.stderr.write(`${lastLines()}\n`);
    await stop();
    throw error;
  }
}
