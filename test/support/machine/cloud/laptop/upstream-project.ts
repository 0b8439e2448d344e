// Where a project of upstream's `dstack-cloud` differs from one of Phala's copy.
import { copyFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as project from './project.ts';

export type App = project.App & { readonly platform: string; readonly app_compose_file: string };

/** The project's settings for GCP win over the global ones, unless they are empty. */
export function loadApp(): App {
  const app = project.loadApp({ os_image: 'dstack-0.6.0', platform: 'gcp', app_compose_file: '' }) as App;
  if (!['', 'gcp'].includes(app.platform.toLowerCase()))
    throw new Error(`this stand-in has no platform ${app.platform}`);
  const own = Object.entries(app.gcp_config).filter(([, value]) => String(value) !== '');
  return { ...app, gcp_config: { ...app.gcp_config, ...project.config().gcp, ...Object.fromEntries(own) } };
}

/** The first folder of the image must have all three files. Nothing checks that they belong together. */
function vmConfigOf({ os_image, gcp_config }: App): string {
  const names = [gcp_config.boot_image, os_image].filter((name) => name !== '');
  const folder = project
    .imageFolders()
    .flatMap((parent) => names.map((name) => join(parent, name)))
    .find((path) => existsSync(path));
  if (folder === undefined) throw new Error(`No folder in image_search_paths has the image ${os_image}`);
  const hash = readFileSync(join(folder, 'digest.txt'), 'utf8').trim();
  const [checksums, document] = ['sha256sum.txt', 'measurement.gcp.cbor'].map((name) =>
    readFileSync(join(folder, name), 'base64'),
  );
  const measurement = `{"checksum_file": "${checksums}", "measurement": "${document}"}`;
  return `{"spec_version": 2, "os_image_hash": "${hash}", "gcp_measurement": ${measurement}}`;
}

export function writeSharedFiles(app: App): void {
  mkdirSync('shared', { recursive: true });
  project.writeHostFiles(app, vmConfigOf(app));
  if (app.app_compose_file === '') project.writeAppCompose(app);
  else copyFileSync(app.app_compose_file, 'shared/app-compose.json');
}
