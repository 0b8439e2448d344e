// The system's resolver decides, so /etc/hosts, nsswitch.conf and search domains apply as for every other program.
import { ADDRCONFIG } from 'node:dns';
import { getDefaultResultOrder, lookup } from 'node:dns/promises';
import { isIP, Socket } from 'node:net';
import { getSystemErrorName } from 'node:util';
import type { NativeBinding } from '../../native/binding.ts';
import { loadNative } from '../../native/loader.ts';
import { LookupFailed } from './failures.ts';

/** The addon takes these; Node's own lookup also converts or refuses all others. */
const PLAIN_NAME = /^[\w.-]{1,255}$/;

let addon: NativeBinding | null | undefined;

/**
 * At least one address of the name. With the addon, no lookup waits for another or keeps the process alive. Without it,
 * Node runs two at a time.
 * @throws LookupFailed
 */
export async function systemLookup(name: string): Promise<readonly string[]> {
  if (addon === undefined) addon = addonIfPresent();
  try {
    return addon !== null && PLAIN_NAME.test(name) ? await onOwnThread(addon, name) : await inThreadPool(name);
  } catch (error) {
    if (error instanceof LookupFailed) throw error;
    throw new LookupFailed(name, 'EAI_SYSTEM', { cause: error });
  }
}

function addonIfPresent(): NativeBinding | null {
  try {
    return loadNative();
  } catch {
    return null;
  }
}

async function onOwnThread(native: NativeBinding, name: string): Promise<readonly string[]> {
  const socket = new Socket({ fd: native.lookUpName({ name: Buffer.from(name) }) }).unref();
  const reply = await new Promise<string>((resolve, reject) => {
    let text = '';
    socket.on('data', (piece: Buffer) => (text += piece.toString()));
    socket.on('error', reject).on('close', () => resolve(text));
  });
  const [code = '', ...addresses] = reply.trimEnd().split(' ');
  const isWhole = reply.endsWith('\n');
  if (isWhole && addresses.length > 0) return inPreferredOrder(addresses);
  throw new LookupFailed(name, isWhole && code !== 'OK' ? code : 'EAI_FAIL');
}

/** Obeys Node's option `--dns-result-order`. */
function inPreferredOrder(addresses: readonly string[]): readonly string[] {
  const order: string = getDefaultResultOrder();
  if (order === 'ipv4first') return addresses.toSorted((a, b) => isIP(a) - isIP(b));
  if (order === 'ipv6first') return addresses.toSorted((a, b) => isIP(b) - isIP(a));
  return addresses;
}

async function inThreadPool(name: string): Promise<readonly string[]> {
  const hints = process.platform === 'win32' ? 0 : ADDRCONFIG;
  const found = await lookup(name, { all: true, hints }).catch((error: NodeJS.ErrnoException) => {
    const hasNoData = (error.errno ?? 0) < 0 && getSystemErrorName(error.errno ?? 0) === 'EAI_NODATA';
    throw new LookupFailed(name, hasNoData ? 'ENODATA' : (error.code ?? 'EAI_FAIL'));
  });
  if (found.length === 0) throw new LookupFailed(name, 'ENOTFOUND');
  return found.map(({ address }) => address);
}
