import { callAgent, IMAGE_SOCKET } from '../agent-service.ts';
import { Guest } from '../guest.ts';
import { newHost } from '../host.ts';
import { OS_IMAGES } from '../os-images.ts';
import type { KeyResult } from './enclaves.ts';
import type { Instance } from './instance.ts';

/**
 * Boots the application of an instance once on a TDX host outside the project. The host takes the files of the shared
 * disk, and describes its own machine in place of Google's.
 * @param files more texts of the guest by absolute path
 */
export async function keyOnStrangersHost(
  instance: Instance,
  files: Readonly<Record<string, string>>,
  path: string,
): Promise<KeyResult> {
  const { sharedDisk = {}, ...deployment } = instance.guest.deployment;
  if (!OS_IMAGES[deployment.image].platforms.includes('tdx'))
    throw new Error(`${deployment.image} boots only on Google Cloud`);
  const { '.sys-config.json': system, '.user-config': userConfig = '', '.encrypted-env': variables } = sharedDisk;
  const copy = {
    ...deployment,
    platform: 'tdx' as const,
    kmsUrls: (JSON.parse(String(system)) as { kms_urls: string[] }).kms_urls,
    userConfig: String(userConfig),
    sealed: variables === undefined ? {} : { '.encrypted-env': variables },
  };
  const guest = new Guest(`copy-of-${instance.name}`, copy, newHost('stranger'), { files, isUnnamed: true });
  try {
    const failed = await guest.boot();
    if (failed.length > 0) return { error: await guest.journal(...failed) };
    return { key: String((await callAgent(guest, IMAGE_SOCKET, 'GetKey', { path }))['key']) };
  } finally {
    await guest.stop();
  }
}
