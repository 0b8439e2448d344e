// examples/cluster on the node, from its own Containerfiles and chart.
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { IMAGE, SEED } from '../development-kms.ts';
import { buildah, loadImage, makeImage } from './images.ts';
import { inRepository, run } from './programs.ts';
import type { Replica } from '../kms/replica.ts';
import type { Root } from './root.ts';
import { proxyService } from './service-proxy.ts';

/** By scripts/test-cluster.ts. */
const BUILT = inRepository('build/cluster/build/cluster-example');

/** Returns the id of each application, as the chart's notes give it. The Service `kms` must be on `kmsPort` of `node`. */
export async function installExample(
  node: string,
  kmsPort: number,
  root: Root,
  { workspace }: Replica,
): Promise<Record<string, string>> {
  const folder = mkdtempSync(join(tmpdir(), 'example-'));
  await run('bash', join(import.meta.dirname, 'python-base.sh'), join(BUILT, 'venv'), join(folder, 'python'));
  await makeImage('python', 'scratch', [join(folder, 'python'), '/'], '--env=PATH=/usr/bin');
  await buildah(
    'tag',
    (await buildah('pull', '-q', `oci-archive:${inRepository('build/cluster/kms.tar')}`)).trim(),
    'agent',
  );
  for (const name of ['payments', 'orders'])
    await buildah('build', '--isolation=chroot', '--build-arg=BASE=localhost/python', '--tag', name, join(BUILT, name));
  const images: Record<string, string> = {};
  for (const name of ['agent', 'payments', 'orders']) images[name] = `localhost/${name}@${await loadImage(name)}`;
  const values = {
    images,
    kms: { url: `https://kms:${kmsPort}`, caPubkey: root.pin },
    simulation: {
      seed: SEED.toString('hex'),
      tdxRoot: readFileSync(join(workspace.directory, 'tdx-root.pem'), 'utf8'),
      osImageHash: IMAGE.toString('hex'),
    },
    hostAliases: [{ ip: node, hostnames: ['kms', 'payments', 'orders'] }],
  };
  writeFileSync(join(folder, 'values.json'), JSON.stringify(values));
  await proxyService('payments', node, 7001);
  await proxyService('orders', node, 7002);
  const release = ['example', inRepository('examples/cluster/chart'), '--values', join(folder, 'values.json')];
  const notes = await run('helm', 'install', ...release, '--wait');
  return Object.fromEntries([...notes.matchAll(/^ +(\w+) +(\w{40}) /gm)].map(([, name, id]) => [name, id]));
}

/** The lines that match, of those that a container in the application's pod has written. */
export async function linesOf(app: string, container: string, wanted: RegExp, since = new Date(0)): Promise<string[]> {
  const text = await run('kubectl', 'logs', `deployment/${app}`, '--container', container, '--timestamps');
  return [...text.matchAll(/^(\S+) (.*)$/gm)].flatMap(([, time = '', line = '']) =>
    new Date(time) >= since && wanted.test(line) ? [line] : [],
  );
}
